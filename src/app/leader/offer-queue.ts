/** The offers that wait for the leader. It may drop one at any time, because callers resend. */
import { CALLS_IN_FLIGHT_MAX } from "../../machine/entries.ts";
import type { Offer } from "../messages.ts";

const QUEUE_MAX = { batches: 4_096, bytes: 32 * 1024 * 1024 };

export class OfferQueue {
  /** In order of arrival. An offer stays until all of its calls have run. */
  readonly #offers = new Set<Offer>();
  #bytes = 0;

  get isEmpty(): boolean {
    return this.#offers.size === 0;
  }

  add(offer: Offer): void {
    if (this.#offers.size === QUEUE_MAX.batches || this.#bytes >= QUEUE_MAX.bytes) return;
    this.#offers.add(offer);
    this.#bytes += sizeOf(offer);
  }

  /** Returns the oldest offers, as many as one round may run. They stay in the queue. */
  select(): readonly Offer[] {
    const offers: Offer[] = [];
    let calls = 0;
    for (const offer of this.#offers) {
      offers.push(offer);
      calls += offer.batch.calls.length;
      if (calls >= CALLS_IN_FLIGHT_MAX) break;
    }
    return offers;
  }

  remove(offers: readonly Offer[]): void {
    for (const offer of offers) {
      if (this.#offers.delete(offer)) this.#bytes -= sizeOf(offer);
    }
  }

  clear(): void {
    this.#offers.clear();
    this.#bytes = 0;
  }
}

function sizeOf({ batch }: Offer): number {
  return batch.calls.reduce((sum, { input }) => sum + input.length, 0);
}
