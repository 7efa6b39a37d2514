/** Runs the curl commands of the quickstart and of the HTTP reference, as the pages show them. */
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { copyFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterEach, describe, expect, test } from "vitest";
import { readFile } from "../../../support/manual.ts";
import { reservePort } from "../../../support/processes/ports.ts";
import { Processes } from "../../../support/processes/server-process.ts";
import { locatePem } from "../../../support/tls-fixtures.ts";
import { CURL_ENV, isMissing } from "../../../support/tools.ts";

const PAGE = readFile("docs/reference/http.md");
const SHOWN_PORT = ":8551";
const TOKEN = "0123456789abcdef".repeat(3);

const processes = new Processes();
afterEach(() => processes.end());

describe.skipIf(isMissing("curl"))("the curl commands", () => {
  test("of the README allocate a number, and return it again", async () => {
    const quickstart = readFile("docs/getting-started/quickstart.md");
    const [, args = ""] = /`npx tsoracle serve file (--http-listen .*?)`/.exec(quickstart) ?? [];
    const run = await serve(args);
    const [{ script } = { script: "" }] = findCommands(quickstart);
    expect(JSON.parse(await run(script))).toMatchObject({ start: "0", known: false });
    expect(JSON.parse(await run(script))).toMatchObject({ start: "0", known: true });
  });

  test("of the reference print what it shows", async () => {
    const [, init = "", args = ""] = /^tsoracle (init .*)\ntsoracle (serve .*)$/m.exec(PAGE) ?? [];
    const cwd = processes.directory();
    expect(await processes.run(init.split(" "), { cwd })).toMatchObject({ code: 0 });
    const run = await serve(args, cwd);
    const commands = findCommands(PAGE).filter(({ script }) => !script.includes("https:"));
    expect(commands.length).toBeGreaterThanOrEqual(8);
    let leaseId = "";
    for (const { script, shown } of commands) {
      const output = await run(script.replace(/(?<=leases\/)\d+/g, leaseId));
      const response = JSON.parse(output);
      // The block without a response renews the lease, and then releases it, which prints nothing.
      if (shown === undefined) expect(response, script).toMatchObject({ id: leaseId });
      else expect(withoutTimes(response), script).toEqual(withoutTimes(JSON.parse(shown)));
      leaseId = response.id ?? leaseId;
    }
  });

  test("of the reference reach a server with TLS and access rules", async () => {
    const directory = processes.directory();
    copyFileSync(locatePem("authority.pem"), join(directory, "ca.pem"));
    for (const name of ["server.pem", "server.key"]) {
      copyFileSync(locatePem(name), join(directory, name));
    }
    const tokens = [`sha256:${createHash("sha256").update(TOKEN).digest("hex")}`];
    const access = JSON.stringify({ reader: { tokens, timestamps: true } });
    writeFileSync(join(directory, "access.json"), access);
    const run = await serve(
      "--init --http-listen 127.0.0.1:8551 --tls-cert server.pem --tls-key server.key --access access.json",
      directory,
    );
    const { script = "" } = findCommands(PAGE).find((each) => each.script.includes("https:")) ?? {};
    expect(JSON.parse(await run(script))).toMatchObject({ count: 1 });
    expect(JSON.parse(await run(`TSORACLE_TOKEN=other; ${script}`))).toMatchObject({ status: 401 });
  });
});

/** Returns the blocks that call curl, each with the response that follows it. */
function findCommands(page: string): readonly { script: string; shown: string | undefined }[] {
  const blocks = page.matchAll(/```sh\n(curl [^`]*)```(?:\n\n```json\n([^`]*)```)?/g);
  return [...blocks].map(([, script = "", shown]) => ({ script, shown }));
}

/** Starts the command on free ports. Returns a function that runs a script against it. */
async function serve(
  args: string,
  cwd = processes.directory(),
): Promise<(script: string) => Promise<string>> {
  const port = `:${await reservePort()}`;
  const env = { TSORACLE_LISTEN: "127.0.0.1:0" };
  await processes.start(args.replace(SHOWN_PORT, port).split(" "), { cwd, env }).serving();
  return async (script) => {
    expect(script).toContain(SHOWN_PORT);
    const options = { cwd, env: { ...CURL_ENV, TSORACLE_TOKEN: TOKEN } };
    const shellArgs = ["-ec", script.replaceAll(SHOWN_PORT, port)];
    return (await promisify(execFile)("sh", shellArgs, options)).stdout;
  };
}

/** Replaces the values that depend on the clock, and the wording of errors, with their types. */
function withoutTimes(response: object): object {
  const isTime = (name: string): boolean => /^(detail|timestamp|logical|id|epoch|.*Ms)$/.test(name);
  return Object.entries(response).map(([name, value]) => [
    name,
    isTime(name) ? typeof value : value,
  ]);
}
