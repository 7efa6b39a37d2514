/**
 * One real server without a cluster, that is started again and again on one port and one directory.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../until.ts";
import type { ServedNodes } from "./cluster-run.ts";
import { reservePorts } from "./ports.ts";
import { type Ended, Processes, type Running } from "./server-process.ts";
import { Stubs } from "./stubs.ts";

export class SingleNode implements ServedNodes {
  readonly endpoints: readonly [string];
  /** It was broken, and may end by itself. */
  mayEnd = false;
  #isSentAway = false;
  readonly #processes = new Processes();
  readonly #args: readonly string[];
  /** All that there were, in order. */
  readonly #all: Running[] = [];
  #stubs: Stubs;

  private constructor(port: number, args: readonly string[]) {
    const address = `127.0.0.1:${port}`;
    this.endpoints = [address];
    this.#args = [
      "--listen",
      address,
      "--state-dir",
      join(this.#processes.directory(), "data"),
      ...args,
    ];
    this.#stubs = new Stubs(address);
  }

  /** `args`: of the command, beside where it serves and keeps its state. */
  static async start(args: readonly string[]): Promise<SingleNode> {
    const [port = 0] = await reservePorts(1);
    const node = new SingleNode(port, args);
    node.restart();
    return node;
  }

  get process(): Running {
    const running = this.#all.at(-1);
    if (running === undefined) throw new RangeError("the node was not started");
    return running;
  }

  /** The process before is gone. */
  restart(env?: Readonly<Record<string, string>>): void {
    this.mayEnd = false;
    this.#isSentAway = false;
    // between two starts it may be put back
    const clock = { CLOCK_BEHIND_MS: String(700 * (this.#all.length % 3)) };
    this.#all.push(this.#processes.start(this.#args, { fails: true, env: { ...clock, ...env } }));
    this.#stubs.close(); // a channel that was refused for long takes its time to try again
    this.#stubs = new Stubs(this.endpoints[0]);
  }

  signal(signal: "SIGKILL" | "SIGTERM"): void {
    this.#isSentAway = true;
    this.process.child.kill(signal); // one that has ended by itself is found out by how it ended
  }

  /** Killed, or asked to end. */
  get isSentAway(): boolean {
    return this.#isSentAway;
  }

  ended(): Promise<Ended> {
    return this.process.ended;
  }

  checkNodes(): void {
    const { isOver, stderr } = this.process;
    if (isOver && !this.mayEnd && !this.#isSentAway) {
      throw new Error(`the server has ended by itself:\n${stderr}`);
    }
  }

  async allAnswer(): Promise<void> {
    await until("the server answers", async () => {
      this.checkNodes();
      return (await this.#stubs.ask(this.#stubs.node, this.#stubs.node.status, {})).ok || undefined;
    });
  }

  saveLogs(folder: string): void {
    writeFileSync(join(folder, "server.log"), this.#all.map(({ stderr }) => stderr).join("\n"));
  }

  async end(): Promise<void> {
    this.#stubs.close();
    await this.#processes.end();
  }
}
