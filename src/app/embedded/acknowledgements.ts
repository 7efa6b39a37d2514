/**
 * Tells the leader which results this process has received, so that it can discard them. Each call
 * normally carries that acknowledgement, but no call follows the last one. No later start reuses
 * this process's session, so its last results would otherwise stay in the state permanently.
 */
import type { PeerTimers } from "../../lib/platform/timers.ts";
import type { PendingCalls } from "../calls/calls.ts";

/**
 * An acknowledgement can be lost. The attempts are bounded, so that an idle node without a leader
 * stops appending, and a closing node waits for about a second.
 */
const ATTEMPTS_MAX = 4;
const RESEND_MS = 250;

export class Acknowledgements {
  readonly #calls: PendingCalls;
  readonly #timers: Pick<PeerTimers, "now">;
  /** The serial of the last result that the current attempts acknowledge. */
  #through = 0;
  #attempts = 0;
  #resendsAt = Number.NEGATIVE_INFINITY;

  constructor(calls: PendingCalls, timers: Pick<PeerTimers, "now">) {
    this.#calls = calls;
    this.#timers = timers;
  }

  /** Allows new attempts, because earlier ones may have failed for a reason that has ended. */
  restart(): void {
    this.#attempts = 0;
    this.#resendsAt = Number.NEGATIVE_INFINITY;
  }

  /** Sends an acknowledgement if one is due. Returns whether one is still worth waiting for. */
  poll(): boolean {
    const through = this.#calls.acknowledgeableThrough;
    if (through === undefined) return false;
    if (through !== this.#through) this.restart();
    this.#through = through;
    const now = this.#timers.now();
    if (now < this.#resendsAt) return true;
    if (this.#attempts === ATTEMPTS_MAX) return false;
    this.#attempts += 1;
    this.#resendsAt = now + RESEND_MS;
    this.#calls.acknowledgeResults();
    return true;
  }
}
