/**
 * The offers that wait for the leader. The queue may drop one at any time, because callers resend.
 */
import { CALLS_IN_FLIGHT_MAX } from "../../machine/encoding/limits.ts";
import { QUEUED_MS_MAX } from "../../server/requests/pending-requests.ts";
import type { Offer } from "../calls/offer.ts";

export interface QueuedOffer extends Offer {
  /** The time from which its calls must not start, by the leader's monotonic clock. */
  readonly expiresAt: number;
}

const QUEUE_MAX = { batches: 4_096, bytes: 32 * 1024 * 1024 };

export class OfferQueue {
  /** The offers, in order of arrival. An offer stays until all of its calls have run. */
  readonly #offers = new Set<QueuedOffer>();
  /** The offers whose last calls are in a round that has no outcome yet. */
  readonly #inFlight = new Set<QueuedOffer>();
  #bytes = 0;

  /** Whether no offer is waiting for a round. */
  get isEmpty(): boolean {
    return this.#offers.size === this.#inFlight.size;
  }

  add(offer: Offer, now: number): void {
    if (this.#offers.size === QUEUE_MAX.batches || this.#bytes >= QUEUE_MAX.bytes) return;
    const { batch, deadlineMs, isResent } = offer;
    // An acknowledgement has no deadline, and neither has a batch from release 41f72d67.
    const ageMax = deadlineMs === 0 ? QUEUED_MS_MAX : Math.min(deadlineMs, QUEUED_MS_MAX);
    this.#offers.add({ batch, deadlineMs, isResent, expiresAt: now + ageMax });
    this.#bytes += sizeOf(offer);
  }

  /**
   * Drops expired offers, and returns the oldest others that one round may run. Those stay queued.
   */
  select(now: number): readonly QueuedOffer[] {
    const offers: QueuedOffer[] = [];
    let calls = 0;
    for (const offer of this.#offers) {
      if (this.#inFlight.has(offer)) continue;
      if (hasExpired(offer, now)) {
        this.remove([offer]);
        continue;
      }
      offers.push(offer);
      calls += offer.batch.calls.length;
      if (calls >= CALLS_IN_FLIGHT_MAX) break;
    }
    return offers;
  }

  /** Hides offers from `select`, until they are removed or returned. */
  markInFlight(offers: readonly QueuedOffer[]): void {
    for (const offer of offers) {
      if (this.#offers.has(offer)) this.#inFlight.add(offer);
    }
  }

  /** Makes offers wait again, in their original place. */
  putBack(offers: readonly QueuedOffer[]): void {
    for (const offer of offers) this.#inFlight.delete(offer);
  }

  remove(offers: readonly QueuedOffer[]): void {
    for (const offer of offers) {
      this.#inFlight.delete(offer);
      if (this.#offers.delete(offer)) this.#bytes -= sizeOf(offer);
    }
  }

  clear(): void {
    this.#offers.clear();
    this.#inFlight.clear();
    this.#bytes = 0;
  }
}

export function hasExpired({ expiresAt }: QueuedOffer, now: number): boolean {
  return now >= expiresAt;
}

function sizeOf({ batch }: Offer): number {
  return batch.calls.reduce((sum, { input }) => sum + input.length, 0);
}
