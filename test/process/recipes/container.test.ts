/** The life of the first container of "Run in Docker", with the image's own environment. */
import { afterEach, expect, test } from "vitest";
import { readFile } from "../../support/manual.ts";
import { Books } from "../../support/processes/books.ts";
import { readBlock, Shell } from "../../support/processes/manual-shell.ts";
import { ENTRYPOINT } from "../../support/processes/pods.ts";
import { Processes, type Running } from "../../support/processes/server-process.ts";

const DOCKERFILE = readFile("deploy/docker/Dockerfile");
const [, HOME] = /--home-dir (\S+)/.exec(DOCKERFILE) ?? [];
const [, VARIABLES = ""] = /^ENV (.*)/m.exec(DOCKERFILE) ?? [];
const ENDPOINTS = "--endpoints 127.0.0.1:50551";

const processes = new Processes();
afterEach(() => processes.end());

test("the container survives restarts, a new image and the loss of its volume", async () => {
  const shell = new Shell(processes);
  const { project } = shell;
  const [, init = "", run = "", status = ""] = listCommands("docker build");
  async function start(variables = VARIABLES): Promise<Running> {
    const container = await shell.start(translate(run, variables));
    await container.serving();
    expect(await shell.run(translate(status))).toMatch(/^ok/);
    expect((await fetch(await project.localize("http://127.0.0.1:9551/readyz"))).status).toBe(200);
    return container;
  }
  await shell.run(translate(init));
  let container = await start();
  await project.command(`seq init invoices --first 4712 ${ENDPOINTS}`);
  const books = new Books(4712, (order) =>
    project.command(`seq next invoices --claim ${order} ${ENDPOINTS}`),
  );
  await books.audit();

  // An image without the variables leaves the record of directories in the volume.
  for (const variables of [VARIABLES, "", `${VARIABLES} TSORACLE_VERSION=1.2.3`]) {
    // The entrypoint has become the server, so the signal reaches it.
    expect(await container.stop()).toMatchObject({ code: 0 });
    container = await start(variables);
    await books.audit();
  }

  await shell.run(...listCommands("> oracle.backup").map((line) => translate(line)));
  await books.issueAfterBackup();
  await container.kill();
  await shell.run("rm -r volume");
  await expect(start()).rejects.toThrow("tsoracle init");
  project.write("next.csv", `key,next\ninvoices,${books.next}\n`);
  await shell.run(...listCommands("< oracle.backup").map((line) => translate(line)));
  await start();
  await books.audit();
});

function listCommands(text: string): string[] {
  return readBlock("docker", text).replaceAll("\\\n", "").trim().split("\n");
}

/** Returns what Docker would run for a line, with the folder `volume` in place of `/data`. */
function translate(line: string, variables = VARIABLES): string {
  const [, verb, flags = "", words = ""] =
    /^docker (run|exec)((?: +-[-\w]+(?: (?!tsoracle(?: +[a-z]|$))[^-\s]\S*)?)*) +tsoracle\b(.*)/.exec(
      line,
    ) ?? expect.fail(`cannot read ${line}`);
  const given = flags.match(/(?<=-e )\S+/g) ?? [];
  const program = verb === "run" ? ENTRYPOINT : "TSORACLE_ENDPOINTS=127.0.0.1:50551";
  const environment = `HOME=${HOME} DATA_DIR=/data ${variables} ${given.join(" ")}`;
  const command = `${environment} ${program} ${words}`
    .replaceAll(/(?<=[ =])\/data\b/g, "$PWD/volume")
    .replace(" /next.csv", " $PWD/next.csv");
  return `mkdir -p volume; exec env -i -C volume PATH="$PATH" ${command}`;
}
