/**
 * Decides when a node resends its calls. The leader never acknowledges them, so the timer allows for
 * their transfer. Otherwise, copies would fill a slow link, and delay the calls behind them.
 */
import { Backoff } from "../../lib/base/backoff.ts";

/** The time without progress after which calls are resent, in addition to their transfer time. */
const DELAY = { baseMs: 250, maxMs: 2_000 };
/** The assumed speed of the link: about 8 Mbit/s at first, and 0.5 Mbit/s after repeated delays. */
const BYTES_PER_MS = { first: 1_024, least: 64 };

export class ResendTimer {
  readonly #backoff = new Backoff(DELAY);
  #startedAt = 0;
  /** The transfer time that earlier calls suggest. Each resend doubles it. */
  #learnedMs = 0;

  restart(now: number): void {
    this.#backoff.reset();
    this.#startedAt = now;
  }

  /** Restarts the timer after a call has been applied. Only a quick call shows a fast link. */
  onApplied(now: number, tookMs: number): void {
    this.#learnedMs = Math.min(this.#learnedMs, 2 * tookMs);
    this.restart(now);
  }

  /** Returns whether the calls in flight must be resent now, and if so begins a longer wait. */
  expire(now: number, bytesInFlight: number): boolean {
    const transferMs = Math.min(
      Math.max(this.#learnedMs, bytesInFlight / BYTES_PER_MS.first),
      bytesInFlight / BYTES_PER_MS.least,
    );
    if (now < this.#startedAt + this.#backoff.delayMs + Math.floor(transferMs)) return false;
    this.#backoff.next();
    this.#learnedMs = 2 * Math.floor(transferMs);
    this.#startedAt = now;
    return true;
  }
}
