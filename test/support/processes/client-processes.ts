/** Runs client processes, and collects the histories that they report. */
import { type ChildProcess, fork } from "node:child_process";
import { fileURLToPath } from "node:url";
import { Seen } from "./client-history.ts";
import type { ClientProcessOptions, Pace } from "./programs/client-process.ts";
import { programOf } from "./programs.ts";

const PROGRAM = fileURLToPath(new URL("./programs/client-process.ts", import.meta.url));

export class ClientProcesses {
  /**
   * The history of each process. They are separate, because a stall delays only its own process.
   */
  readonly seen: readonly Seen[];
  readonly #children: readonly ChildProcess[];
  readonly #ended: Promise<readonly (number | null)[]>;
  #isOver = false;
  /** Calls that began after this are counted. */
  #since = 0n;
  #counted = 0;

  constructor(count: number, options: Omit<ClientProcessOptions, "firstCaller">) {
    this.seen = Array.from({ length: count }, () => new Seen());
    const { path, execArgv } = programOf(PROGRAM);
    this.#children = this.seen.map((seen, index) => {
      const own: ClientProcessOptions = { ...options, firstCaller: index * options.callers };
      const child = fork(path, [JSON.stringify(own)], {
        execArgv: [...execArgv],
        serialization: "advanced",
      });
      return child.on("message", (told) => this.#join(seen, told as Seen));
    });
    const ended = this.#children.map(
      (child) => new Promise<number | null>((resolve) => child.once("exit", resolve)),
    );
    this.#ended = Promise.all(ended);
    void Promise.race(ended).then(() => {
      this.#isOver = true;
    });
  }

  /** Whether any of the processes has exited. */
  get isOver(): boolean {
    return this.#isOver;
  }

  get pids(): readonly number[] {
    return this.#children.flatMap(({ pid }) => (pid === undefined ? [] : [pid]));
  }

  /** Resets `counted`. */
  countFromNow(): void {
    this.#since = process.hrtime.bigint();
    this.#counted = 0;
  }

  /** The number of successful calls that began after `countFromNow`. */
  get counted(): number {
    return this.#counted;
  }

  /** Sets the callers' pace. With "rush", every caller always has a call in flight. */
  pace(pace: Pace): void {
    for (const child of this.#children) if (child.connected) child.send(pace);
  }

  /** Lets the calls in flight finish, and returns the exit codes of the processes. */
  async stop(): Promise<readonly (number | null)[]> {
    this.pace("stop");
    return this.#ended;
  }

  async kill(): Promise<void> {
    for (const child of this.#children) child.kill("SIGKILL");
    await this.#ended;
  }

  #join(seen: Seen, told: Seen): void {
    seen.join(told);
    const answered = [
      ...told.timestamps,
      ...told.sequences.filter(({ answer }) => answer !== undefined),
    ];
    this.#counted += answered.filter(({ invokedAt }) => invokedAt > this.#since).length;
  }
}
