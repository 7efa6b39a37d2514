import type { ServerTimers } from "../../../src/lib/platform/timers.ts";

/** The monotonic clock of one node of a `SharedWorld`, which may be slow or suspended. */
export class NodeTimers implements ServerTimers {
  readonly soon = setImmediate;
  readonly #real: ServerTimers;
  readonly #rate: number;
  /** The total length of all suspensions, including the whole of the current one. */
  #suspendedMs = 0;
  #resumesAtMs = 0;

  constructor(real: ServerTimers, rate: number) {
    this.#real = real;
    this.#rate = rate;
  }

  now(): number {
    return this.#awakeMs * this.#rate;
  }

  every(ms: number, run: () => void): () => void {
    return this.#real.every(Math.ceil(ms / this.#rate), () => {
      if (this.#real.now() >= this.#resumesAtMs) run();
    });
  }

  async wait(ms: number, signal: AbortSignal): Promise<void> {
    const dueMs = this.#awakeMs + Math.ceil(ms / this.#rate);
    while (!signal.aborted && this.#awakeMs < dueMs) {
      await this.#real.wait(dueMs + this.#suspendedMs - this.#real.now(), signal);
    }
  }

  /** Stops this clock for the next `ms` of real time. */
  suspend(ms: number): void {
    this.#suspendedMs += ms;
    this.#resumesAtMs = this.#real.now() + ms;
  }

  get #awakeMs(): number {
    return Math.max(this.#real.now(), this.#resumesAtMs) - this.#suspendedMs;
  }
}
