/** Exponential backoff. A caller that needs jitter applies it to the returned delay. */

export interface BackoffBounds {
  /** The first delay. */
  readonly baseMs: number;
  /** The longest delay. */
  readonly maxMs: number;
}

/** A delay that doubles each time it is used, up to a maximum. */
export class Backoff {
  readonly #bounds: BackoffBounds;
  #doublings = 0;

  constructor(bounds: BackoffBounds) {
    this.#bounds = bounds;
  }

  /** The delay that `next` will return. */
  get delayMs(): number {
    return computeBackoff(this.#bounds, this.#doublings);
  }

  /** Returns the current delay in ms, and doubles the following one. */
  next(): number {
    const { delayMs } = this;
    this.#doublings += 1;
    return delayMs;
  }

  /** Starts again from the first delay. */
  reset(): void {
    this.#doublings = 0;
  }
}

/** Returns the delay in ms, for a caller that already counts its failures. */
export function computeBackoff({ baseMs, maxMs }: BackoffBounds, doublings: number): number {
  return Math.min(maxMs, baseMs * 2 ** doublings);
}
