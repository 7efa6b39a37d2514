import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { NodeStatus } from "../../../src/paxos/node/status.ts";
import { permitCluster } from "../first-start.ts";
import { until } from "../until.ts";
import type { Arm, Asked, LoadFigures, LogProcessOptions, Told } from "./programs/log-process.ts";
import { Running } from "./server-process.ts";

const PROGRAM = fileURLToPath(new URL("./programs/log-process.ts", import.meta.url));
/** The timeout for one step, which only a hang should reach. */
const PATIENCE_MS = 60_000;

interface Line {
  readonly level?: string;
  readonly text?: string;
  readonly role?: string;
  readonly detail?: string;
}

export class LogProcess extends Running {
  readonly lines: Line[] = [];
  readonly #waiting = new Map<number, (answer: unknown) => void>();
  #asked = 0;

  constructor(options: LogProcessOptions, { uid }: { readonly uid?: number } = {}) {
    super([JSON.stringify(options)], { script: PROGRAM, ipc: true, uid });
    this.onLine("stdout", (line) => {
      if (line.endsWith("}")) this.lines.push(JSON.parse(line)); // A kill may truncate the last line.
    });
    this.child.on("message", ({ number, answer }: Told) => this.#waiting.get(number)?.(answer));
  }

  get leads(): boolean {
    return (
      this.child.exitCode === null &&
      this.child.signalCode === null &&
      this.lines.findLast(({ role }) => role !== undefined)?.role === "leader"
    );
  }

  /** The first log line whose message or detail matches. */
  findLine(text: RegExp): Line | undefined {
    return this.lines.find((line) => text.test(line.text ?? "") || text.test(line.detail ?? ""));
  }

  /** @param blockMs how long the leader first blocks, in an announced pause */
  async propose(
    text: string,
    blockMs?: number,
  ): Promise<{ readonly type: string; readonly reason?: string }> {
    return (await this.#ask({ text, blockMs })) as { readonly type: string };
  }

  /** Returns all commands that have been decided so far. */
  async commands(): Promise<readonly string[]> {
    const endsAt = performance.now() + PATIENCE_MS;
    for (;;) {
      const answer = await this.#ask({});
      if (Array.isArray(answer)) return answer;
      if (performance.now() > endsAt) {
        throw new Error(`no barrier could be passed: ${JSON.stringify(answer)}`);
      }
    }
  }

  async status(): Promise<NodeStatus & { readonly heapBytes: number; readonly rssBytes: number }> {
    return (await this.#ask({ what: "status" })) as NodeStatus & {
      readonly heapBytes: number;
      readonly rssBytes: number;
    };
  }

  async load(load: NonNullable<Asked["load"]>): Promise<LoadFigures> {
    return (await this.#ask({ load })) as LoadFigures;
  }

  /** Makes the process kill itself when it reaches the site for the `nth` time from now. */
  async arm(arm: Arm): Promise<void> {
    await this.#ask({ what: "status", arm });
  }

  #ask(what: object): Promise<unknown> {
    this.#asked += 1;
    const number = this.#asked;
    return new Promise((resolve, reject) => {
      this.#waiting.set(number, resolve);
      void this.ended.then(({ code }) =>
        reject(new Error(`the process has ended with ${code}: ${this.stderr}`)),
      );
      this.child.send({ number, ...what }, (error) => error !== null && reject(error));
    });
  }
}

export class LogProcesses {
  readonly root = mkdtempSync(join(tmpdir(), "tsoracle-log-"));
  readonly #processes: LogProcess[] = [];
  #isInitialised = false;

  directory(name: string | number): string {
    return join(this.root, `${name}`);
  }

  /** The first process of node 1 receives the permit to found the cluster. */
  start(options: LogProcessOptions, how?: { readonly uid: number }): LogProcess {
    if (options.node === 1 && !this.#isInitialised) {
      permitCluster(options.directory);
      this.#isInitialised = true;
    }
    const process = new LogProcess(options, how);
    this.#processes.push(process);
    return process;
  }

  /** Adds the output of all processes to a timeout. */
  until<T>(what: string, look: () => T | undefined | false): Promise<T> {
    return until<T>(what, () => look() || undefined, 5).catch((cause) => {
      const logs = this.#processes.map(
        ({ stdout, stderr }, i) => `process ${i}: ${stdout}${stderr}`,
      );
      throw new Error([cause, ...logs].join("\n"), { cause });
    });
  }

  /** Proposes `text` on the current leader, and retries until it is applied. */
  async apply(nodes: readonly LogProcess[], text: string): Promise<void> {
    for (;;) {
      const leader = await this.until("one of them leads", () => nodes.find(({ leads }) => leads));
      if ((await leader.propose(text)).type === "applied") return;
    }
  }

  async stopAll(): Promise<void> {
    for (const process of this.#processes) await process.kill();
  }

  async end(): Promise<void> {
    await this.stopAll();
    rmSync(this.root, { recursive: true, force: true });
  }
}
