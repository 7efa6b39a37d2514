/** An operator's shell, in which the manual's blocks run with addresses on loopback. */
import assert from "node:assert/strict";
import { mkdirSync, symlinkSync } from "node:fs";
import { delimiter, join } from "node:path";
import { readFile } from "../manual.ts";
import { SampleProject } from "./sample-project.ts";
import { COMMAND, type Processes, type Running } from "./server-process.ts";

/** Runs Bash with `tsoracle` on its `PATH`, in a project that also stands for `/etc/tsoracle`. */
export class Shell {
  readonly project: SampleProject;
  readonly directory: string;
  readonly #processes: Processes;
  readonly #bin: string;

  constructor(processes: Processes) {
    this.#processes = processes;
    this.project = new SampleProject(processes);
    this.directory = this.project.directory;
    this.#bin = join(this.directory, "bin");
    mkdirSync(this.#bin);
    symlinkSync(COMMAND, join(this.#bin, "tsoracle"));
  }

  localize(text: string): Promise<string> {
    return this.project.localize(text.replaceAll("/etc/tsoracle", this.directory));
  }

  /** Begin the last line with `exec` if the program must receive signals. */
  async start(script: string): Promise<Running> {
    const local = await this.localize(`unset "\${!TSORACLE_@}"\n${script}`);
    return this.#processes.start(["-ec", local], {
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

  /** Creates the certificates and the tokens of "Run a cluster". */
  async createCredentials(): Promise<void> {
    const blocks = ["-keyout ca.key", "-keyout tls.key", "token create"];
    await this.run("names=IP:127.0.0.1", ...blocks.map((text) => readBlock("cluster", text)));
  }
}

/** Returns the first code block that contains `text`, on a page of `docs/operations`. */
export function readBlock(page: string, text: string): string {
  const blocks = readFile(`docs/operations/${page}.md`).matchAll(/^( *)```\w+\n(.*?)^\1```/gms);
  const [, indent, body] = [...blocks].find(([block]) => block.includes(text)) ?? [];
  assert(body, `${page} has a block with ${text}`);
  return body.replace(new RegExp(`^${indent}`, "gm"), "");
}
