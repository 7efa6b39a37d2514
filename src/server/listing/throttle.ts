import { setTimeout as delay } from "node:timers/promises";

export interface ThrottleOptions {
  /** Minimum interval between the starts of two tasks, in ms. */
  readonly everyMs: number;
  /** Maximum number of waiting tasks. */
  readonly max: number;
}

/**
 * Runs expensive tasks one at a time and at a limited rate, so that they do not delay other
 * requests.
 */
export class Throttle {
  readonly max: number;
  readonly #everyMs: number;
  /** The number of waiting tasks, plus the running one. */
  #unfinished = 0;
  #last: Promise<unknown> = Promise.resolve();

  constructor({ everyMs, max }: ThrottleOptions) {
    this.max = max;
    this.#everyMs = everyMs;
  }

  /** Runs `work` after all earlier tasks. Returns `undefined` immediately if the queue is full. */
  async run<T>(work: () => Promise<T>): Promise<T | undefined> {
    if (this.#unfinished > this.max) return undefined;
    this.#unfinished += 1;
    const result = this.#last.then(work);
    const pause = this.#last.then(() => delay(this.#everyMs, undefined, { ref: false }));
    this.#last = Promise.allSettled([result, pause]);
    try {
      return await result;
    } finally {
      this.#unfinished -= 1;
    }
  }
}
