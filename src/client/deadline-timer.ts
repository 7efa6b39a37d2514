import type { ClientTimers } from "../timers.ts";

/** Minimum time from setting the timer until it fires, ms: deadlines are at most this late. */
const DELAY_MIN_MS = 20;

/**
 * One timer for the deadlines of many callers, set for the earliest of them: a timer for each
 * caller would cost more than its timestamp.
 */
export class DeadlineTimer {
  readonly #timers: ClientTimers;
  readonly #expire: (now: number) => number;
  #firesFor = Number.POSITIVE_INFINITY;
  #cancel: (() => void) | undefined;

  /** `expire` ends all callers whose deadline has passed, and returns the earliest that remains. */
  constructor(timers: ClientTimers, expire: (now: number) => number) {
    this.#timers = timers;
    this.#expire = expire;
  }

  /** Makes sure that `expire` is called soon after `deadline`. */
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
