/** A user's project, in which the manual's samples and commands run with addresses on loopback. */
import assert from "node:assert/strict";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runInProcess } from "../in-process.ts";
import { findSamples, ROOT, readFile } from "../manual.ts";
import { until } from "../until.ts";
import { reservePort } from "./ports.ts";
import type { Ended, Processes, Running } from "./server-process.ts";

const ADDRESS = /[\w.-]+:\d{4,5}\b/g;

export class SampleProject {
  /** The real address for each of the manual's. An address that is missing gets a free port. */
  readonly addresses = new Map<string, string>();
  /** The environment of `command`, `runCommand` and `waitForLeader`. */
  readonly commandVariables: Record<string, string> = {};
  readonly directory: string;
  readonly #processes: Processes;
  #programs = 0;

  constructor(processes: Processes) {
    this.#processes = processes;
    this.directory = processes.directory();
    const modules = join(this.directory, "node_modules");
    mkdirSync(modules);
    symlinkSync(ROOT, join(modules, "tsoracle"));
    for (const name of ["zod", "@nats-io"]) {
      symlinkSync(join(ROOT, "node_modules", name), join(modules, name));
    }
  }

  write(file: string, contents: string | Uint8Array): void {
    writeFileSync(join(this.directory, file), contents);
  }

  /** Replaces every `HOST:PORT`. */
  async localize(text: string): Promise<string> {
    for (const address of text.match(ADDRESS) ?? []) {
      if (this.addresses.has(address)) continue;
      this.addresses.set(address, `127.0.0.1:${await reservePort()}`);
    }
    return text.replace(ADDRESS, (address) => this.addresses.get(address) ?? address);
  }

  async start(source: string, args: readonly string[] = [], env = {}): Promise<Running> {
    const file = `program-${++this.#programs}.mts`;
    this.write(file, await this.localize(source));
    return this.#processes.start([file, ...args], {
      program: process.execPath,
      cwd: this.directory,
      env: { FORCE_COLOR: "0", ...env },
    });
  }

  /** Returns the output of a program, which must succeed. */
  async run(source: string, args: readonly string[] = []): Promise<string> {
    const { ended } = await this.start(source, args);
    return readOutput(await ended);
  }

  /** Returns the output of a `tsoracle` command, which must succeed. */
  async command(line: string): Promise<string> {
    return readOutput(await this.runCommand(line));
  }

  async serve(line: string, address: string): Promise<Running> {
    const local = await this.localize(`serve ${line} --listen ${address}`);
    const server = this.#processes.start(local.split(" "), { cwd: this.directory });
    await server.serving();
    return server;
  }

  /** Returns the node that serves as the leader. `nodes` are in the order of `endpoints`. */
  async waitForLeader(endpoints: readonly string[], nodes: readonly Running[]): Promise<Running> {
    const addresses = (await this.localize(endpoints.join())).split(",");
    const look = async () => {
      for (const { child, stderr } of nodes) assert(!child.exitCode, stderr);
      const { stdout } = await this.runCommand(`status --endpoints ${endpoints}`);
      const [, leader = ""] = /(\S+) +leader +yes/.exec(stdout) ?? [];
      return nodes[addresses.indexOf(leader)];
    };
    return until("a leader serves", look, 250);
  }

  /** Runs a `tsoracle` command, which may fail. */
  async runCommand(line: string): Promise<Ended> {
    const args = (await this.localize(line)).split(" ");
    return runInProcess(args, { cwd: this.directory, env: this.commandVariables });
  }
}

/** Returns the first sample that contains `text`, on a page such as `guides/client`. */
export function readSample(page: string, text: string): string {
  const sample = findSamples(readFile(`docs/${page}.md`)).find(({ source }) =>
    source.includes(text),
  );
  assert(sample, `${page} has a sample with ${text}`);
  return sample.source;
}

/** Like `readSample`, but returns a fragment as the page shows it, without its hidden context. */
export function readFragment(page: string, text: string): string {
  return edit(readSample(page, text), /^.*async function sample\(\) \{\n(.*)\n\}$/s, "$1");
}

/** Like `replace`, but fails if the sample has changed so that nothing matches. */
export function edit(source: string, pattern: RegExp, replacement: string): string {
  assert.match(source, pattern);
  return source.replace(pattern, replacement);
}

function readOutput({ code, stdout, stderr }: Ended): string {
  assert.equal(code, 0, stderr);
  return stdout.trimEnd();
}
