import { setTimeout as delay } from "node:timers/promises";

export interface PacedOptions {
  /** From the start of one piece of work to the start of the next, ms. */
  readonly everyMs: number;
  /** How many pieces of work may wait. */
  readonly max: number;
}

/**
 * Runs expensive pieces of work one at a time, with a pause after each, so that they do not delay
 * other requests.
 */
export class Paced {
  readonly max: number;
  readonly #everyMs: number;
  /** The pieces that wait, and the one that runs. */
  #unfinished = 0;
  #last: Promise<unknown> = Promise.resolve();

  constructor({ everyMs, max }: PacedOptions) {
    this.max = max;
    this.#everyMs = everyMs;
  }

  /** Runs `work` after all earlier work. Returns `undefined` at once if `max` pieces wait. */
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
