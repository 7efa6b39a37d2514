/** Reports an input on which a target hangs. An endless loop blocks timers, so it uses a thread. */
import { Worker } from "node:worker_threads";

/** Far above the length of any mutated input. */
const INPUT_BYTES_MAX = 16 * 2 ** 20;

export class Watchdog {
  readonly #executions = new Int32Array(new SharedArrayBuffer(4));
  readonly #length = new Int32Array(new SharedArrayBuffer(4));
  readonly #input = new Uint8Array(new SharedArrayBuffer(INPUT_BYTES_MAX));
  /** The thread keeps the process alive, so it also reports a promise that never settles. */
  readonly #thread: Worker;

  /** If one input takes `seconds`, prints `message` and the input in hex, and kills the process. */
  constructor(seconds: number, message: string) {
    this.#thread = new Worker(new URL("watchdog-thread.js", import.meta.url), {
      execArgv: [],
      workerData: {
        seconds,
        message,
        executions: this.#executions,
        length: this.#length,
        input: this.#input,
      },
    });
  }

  /** Restarts the time limit for the next input. */
  watch(input: Uint8Array): void {
    this.#input.set(input);
    this.#length[0] = input.length;
    Atomics.add(this.#executions, 0, 1);
  }

  async close(): Promise<void> {
    await this.#thread.terminate();
  }
}
