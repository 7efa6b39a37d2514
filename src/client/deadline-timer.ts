import type { ClientTimers } from "../lib/platform/timers.ts";

/** Minimum timer delay, in ms. A deadline is therefore detected at most this late. */
const DELAY_MIN_MS = 20;

/**
 * A single timer for the deadlines of many callers, set to the earliest one. A timer per caller
 * would cost more than the timestamp itself.
 */
export class DeadlineTimer {
  readonly #timers: ClientTimers;
  readonly #expire: (now: number) => number;
  #firesFor = Number.POSITIVE_INFINITY;
  #cancel: (() => void) | undefined;

  /** `expire` fails every caller whose deadline has passed, and returns the next deadline. */
  constructor(timers: ClientTimers, expire: (now: number) => number) {
    this.#timers = timers;
    this.#expire = expire;
  }

  /** Ensures that `expire` is called soon after `deadline`. */
  add(deadline: number): void {
    if (deadline >= this.#firesFor) return;
    this.#cancel?.();
    this.#firesFor = deadline;
    // timers can fire a millisecond early
    const delayMs = Math.max(DELAY_MIN_MS, deadline - this.#timers.now() + 1);
    this.#cancel = this.#timers.after(delayMs, () => {
      this.#firesFor = Number.POSITIVE_INFINITY;
      this.add(this.#expire(this.#timers.now()));
    });
  }

  stop(): void {
    this.#cancel?.();
  }
}
