/** The steps of a round of calls that are the same on every log. */
import type { Epoch } from "../../lib/base/epoch.ts";
import type { Fork } from "../../machine/fork.ts";
import { packTimestamp } from "../../oracle/rules/timestamp.ts";
import type { GrantedTimestamps } from "../../server/requests/serving.ts";
import { hasExpired, type QueuedOffer } from "./offer-queue.ts";

/** Consecutive timestamps. They may be used only in an entry of the epoch that granted them. */
export interface Timestamps {
  readonly epoch: Epoch;
  readonly first: bigint;
}

/** The target duration of a round, which ends after the call that reaches it. */
export const ROUND_MS = 20;

/** Each call needs a timestamp. A round without calls takes one too, to learn the epoch. */
export function countTimestamps(offers: readonly QueuedOffer[]): number {
  const calls = offers.reduce((sum, { batch }) => sum + batch.calls.length, 0);
  return Math.max(1, calls);
}

export function toTimestamps({ grant, epoch }: GrantedTimestamps): Timestamps {
  const first = packTimestamp({ physicalMs: grant.physicalMs, logical: grant.logicalStart });
  return { epoch, first };
}

/** Runs offers until the round ends, and returns those that need no further round. */
export function runOffers(
  fork: Fork,
  offers: readonly QueuedOffer[],
  now: number,
): readonly QueuedOffer[] {
  const finished: QueuedOffer[] = [];
  for (const offer of offers) {
    // A migration, a hold or another machine's round may have delayed this round.
    if (!hasExpired(offer, now) && !fork.run(offer.batch)) break;
    finished.push(offer);
  }
  return finished;
}
