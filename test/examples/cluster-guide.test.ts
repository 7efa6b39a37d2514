/** Runs the commands that set up a secured cluster and rehearse its restore, on loopback. */
import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { readFile } from "../support/manual.ts";
import { edit, readSample, SampleProject } from "../support/processes/sample-project.ts";
import { COMMAND, Processes, type Running } from "../support/processes/server-process.ts";

const IDS = [1, 2, 3];

const processes = new Processes();
afterEach(() => processes.end());

test("the trial on one machine serves only callers with a token", async () => {
  const shell = new Shell();
  await shell.run(...createCredentials());
  const nodes = await shell.start(`${readBlock("cluster", "trial.json")}wait`);
  await nodes.until("three nodes served", () => nodes.stdout.match(/^serving on/gm)?.[2]);
  const call = readBlock("cluster", "tsoracle ts");
  expect(await shell.run(call)).toMatch(/^\d{18}\n$/);
  const anonymous = edit(call, /--token-file \S+|TSORACLE_TOKEN=.*/g, "");
  await expect(shell.run(anonymous)).rejects.toThrow("UNAUTHENTICATED");
  const backup = readBlock("backup", "snapshot inspect");
  expect(await shell.run(call, "tsoracle status", backup)).toMatch(/^(ok|degraded): node/m);
});

test("the operator's checks and rehearsal take no number from a secured cluster", async () => {
  const shell = new Shell();
  await shell.run(...createCredentials());
  for (const id of IDS) await startNode(shell, id);
  const init = readBlock("cluster", "runuser");
  await shell.run(edit(init, /.* -- (.*) \/var\/lib\/tsoracle/, "$1 node-1"));
  const operate = (...lines: string[]) =>
    shell.run(readBlock("cluster", "TSORACLE_PEER_TLS_CA"), ...lines);
  await operate("tsoracle ts", "tsoracle seq init invoices/2027 --first 4712");

  const checks = await operate(`{ ${readBlock("security", "TSO_DENIED")} } 2>&1 || true`);
  expect(checks).toMatch(/4712.*TSO_DENIED.*TSO_UNAUTHENTICATED/s);
  await operate(edit(readBlock("monitoring", "tsoracle verify"), /5m/, "3s"));

  shell.write("next.csv", "key,next\ninvoices/2027,5000\n");
  const rehearsal = await operate(
    readBlock("backup", "snapshot inspect"),
    // Free ports are not consecutive, so the loop looks them up.
    "clients=([2]=127.0.0.1:20552 [3]=127.0.0.1:20553)",
    "peers=([2]=127.0.0.1:21002 [3]=127.0.0.1:21003)",
    edit(
      readBlock("backup", "--move-from"),
      /127\.0\.0\.1:2055\$n (\S+) 127\.0\.0\.1:2100\$n/,
      `\${clients[n]} $1 \${peers[n]}`,
    ),
  );
  expect(rehearsal).toMatch(/^invoices\/2027\s+\d+\s+5000$.*^ok.* 3 of 3/ms);
  expect(readdirSync(shell.directory)).not.toContain("rehearsal");

  for (const file of ["ca.crt", "billing.token"]) {
    shell.project.write(file, readFileSync(join(shell.directory, file)));
  }
  expect(await shell.project.run(readSample("guides/client", "billing.token"))).toMatch(/^\d+n$/);
  expect(await operate("tsoracle seq next invoices/2027 --token-file billing.token")).toBe(
    "4712\n",
  );
});

function createCredentials(): string[] {
  const blocks = ["-keyout ca.key", "-keyout tls.key", "token create"];
  return ["names=IP:127.0.0.1", ...blocks.map((text) => readBlock("cluster", text))];
}

/** Starts a node with production's configuration, in which only addresses and paths are replaced. */
async function startNode(shell: Shell, id: number): Promise<void> {
  const configuration = readBlock("cluster", '"join"').replaceAll("0.0.0.0", `tso-${id}.internal`);
  shell.write(`${id}.json`, await shell.localize(configuration));
  const command = edit(
    readBlock("cluster", "--node-id 1"),
    /tsoracle\.json (.*) \S+ --node-id 1/,
    `${id}.json $1 node-${id} --node-id ${id}`,
  );
  await (await shell.start(command)).serving();
}

/** Returns the first code block that contains `text`, on a page of `docs/operations`. */
function readBlock(page: string, text: string): string {
  const blocks = readFile(`docs/operations/${page}.md`).matchAll(/^( *)```\w+\n(.*?)^\1```/gms);
  const [, indent, body] = [...blocks].find(([block]) => block.includes(text)) ?? [];
  assert(body, `${page} has a block with ${text}`);
  return body.replace(new RegExp(`^${indent}`, "gm"), "");
}

/** Runs Bash with `tsoracle` on its `PATH`, in a directory that stands for `/etc/tsoracle`. */
class Shell {
  readonly project = new SampleProject(processes);
  readonly directory = processes.directory();
  readonly #bin = join(this.directory, "bin");

  constructor() {
    mkdirSync(this.#bin);
    symlinkSync(COMMAND, join(this.#bin, "tsoracle"));
  }

  write(file: string, contents: string): void {
    writeFileSync(join(this.directory, file), contents);
  }

  localize(text: string): Promise<string> {
    return this.project.localize(text.replaceAll("/etc/tsoracle", this.directory));
  }

  async start(script: string): Promise<Running> {
    const local = await this.localize(`unset "\${!TSORACLE_@}"\n${script}`);
    return processes.start(["-ec", local], {
      program: "bash",
      // A wrapper gets a process group, so that the shell's nodes are killed with it.
      wrapper: ["env"],
      cwd: this.directory,
      env: { PATH: [this.#bin, process.env["PATH"]].join(delimiter), NO_COLOR: "1" },
    });
  }

  /** Returns the output of commands, all of which must succeed. */
  async run(...lines: string[]): Promise<string> {
    const { code, stdout, stderr } = await (await this.start(lines.join("\n"))).ended;
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  }
}
