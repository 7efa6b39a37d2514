import type { ServerTimers } from "../../lib/platform/timers.ts";

export interface ThrottleOptions {
  /** Minimum interval between the starts of two tasks, in ms. */
  readonly everyMs: number;
  /** Maximum number of waiting tasks. */
  readonly max: number;
  readonly timers: Pick<ServerTimers, "wait" | "soon">;
}

/**
 * Runs expensive tasks one at a time and at a limited rate, so that they do not delay other
 * requests.
 */
export class Throttle {
  readonly max: number;
  readonly #pause: () => Promise<void>;
  /** The number of waiting tasks, plus the running one. */
  #unfinished = 0;
  #last: Promise<unknown> = Promise.resolve();

  constructor({ everyMs, max, timers }: ThrottleOptions) {
    this.max = max;
    // Even without an interval, other requests get a turn between two tasks.
    this.#pause = () =>
      everyMs === 0
        ? new Promise((resolve) => timers.soon(resolve))
        : timers.wait(everyMs, new AbortController().signal);
  }

  /** Runs `work` after all earlier tasks. Returns `undefined` immediately if the queue is full. */
  async run<T>(work: () => Promise<T>): Promise<T | undefined> {
    if (this.#unfinished > this.max) return undefined;
    this.#unfinished += 1;
    const result = this.#last.then(work);
    const pause = this.#last.then(this.#pause);
    this.#last = Promise.allSettled([result, pause]);
    try {
      return await result;
    } finally {
      this.#unfinished -= 1;
    }
  }
}
