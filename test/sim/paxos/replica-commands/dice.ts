/** The minor choices within a step, such as which message is late. The trace shows their results. */
import { createPrng } from "../../../../src/lib/base/prng.ts";

export class Dice {
  #prng = createPrng(0);

  /** Each step has its own seed, so that shrinking can remove a step without changing the others. */
  reseed(seed: number): void {
    this.#prng = createPrng(seed);
  }

  below(limit: number): number {
    return this.#prng.below(limit);
  }

  isOneIn(count: number): boolean {
    return this.below(count) === 0;
  }

  pick<T>(items: readonly T[]): T | undefined {
    return items.length === 0 ? undefined : items[this.below(items.length)];
  }

  /** Picks one of the last three items in two of three calls, and otherwise any. */
  pickRecent<T>(items: readonly T[]): T | undefined {
    return this.pick(this.isOneIn(3) ? items : items.slice(-3));
  }
}
