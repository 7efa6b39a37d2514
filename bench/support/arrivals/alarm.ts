/**
 * A timer with a resolution of microseconds. Node's timers are up to a millisecond late, which is
 * more than a call takes. A thread sleeps instead, and wakes this one as a request would.
 */
import { once } from "node:events";
import { Worker } from "node:worker_threads";

const SLEEPER = `
import("node:worker_threads").then(({ parentPort }) => {
  const never = new Int32Array(new SharedArrayBuffer(4));
  parentPort.on("message", (dueMs) => {
    const leftMs = dueMs - Number(process.hrtime.bigint()) / 1e6;
    if (leftMs > 0) Atomics.wait(never, 0, 0, leftMs);
    parentPort.postMessage(0);
  });
  parentPort.postMessage(0);
});`;

/** Returns the time in ms, by a clock that all threads share. */
export function readClock(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

export class Alarm {
  readonly #worker: Worker;
  readonly #waiting: (() => void)[] = [];

  private constructor(worker: Worker) {
    this.#worker = worker;
    worker.on("message", () => this.#waiting.shift()?.());
  }

  static async start(): Promise<Alarm> {
    const worker = new Worker(SLEEPER, { eval: true, execArgv: [] });
    await once(worker, "message");
    return new Alarm(worker);
  }

  /** @param dueMs by `readClock`, and not before that of the previous call */
  at(dueMs: number, run: () => void): void {
    this.#waiting.push(run);
    this.#worker.postMessage(dueMs);
  }
}
