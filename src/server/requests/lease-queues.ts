/**
 * The callers that wait for exclusive leases, in order of arrival. The queues are only in the
 * leader's memory. They can delay a grant but never allow one, so exclusion does not depend on them.
 */

import type { ServerTimers } from "../../lib/platform/timers.ts";
import type { Lease } from "../../oracle/rules/state.ts";

export const WAITERS_MAX = 10_000;
/** How long a waiter counts as present after a response, in ms. It must retry within this time. */
const PRESENT_MS = 1_000;
/** How long an absent waiter keeps its place, in ms. This covers an attempt that times out. */
const ABSENT_MS = 10_000;

/** One request for an exclusive lease. */
export interface Visit {
  readonly name: string;
  readonly holderEpoch: bigint;
  /** False if the caller is not expected to retry after a refusal. */
  readonly isWaiting: boolean;
  /** Aborted when the response must no longer be delayed. */
  readonly woken: AbortController;
}

interface Place {
  latest: Visit;
  /** Infinite while a request is in flight. */
  presentUntil: number;
}

interface Queue {
  /** By holder epoch, in order of arrival. */
  readonly places: Map<bigint, Place>;
  /** The most recent lease. A refusal must name a lease, even between two holders. */
  lease: Lease;
}

export class LeaseQueues {
  readonly #timers: Pick<ServerTimers, "now">;
  readonly #queues = new Map<string, Queue>();
  #count = 0;
  #sweepAt = Number.NEGATIVE_INFINITY;

  constructor(timers: Pick<ServerTimers, "now">) {
    this.#timers = timers;
  }

  /** A waiter is present while its request is in flight, however slow the storage is. */
  onRequest(visit: Visit): void {
    const place = this.#placeOf(visit);
    if (place === undefined) return;
    if (place.latest !== visit) place.latest.woken.abort();
    place.latest = visit;
    place.presentUntil = Number.POSITIVE_INFINITY;
  }

  onResponse(visit: Visit): void {
    const place = this.#placeOf(visit);
    if (place?.latest === visit) {
      place.presentUntil = this.#timers.now() + (visit.isWaiting ? PRESENT_MS : 0);
    }
  }

  onGrant({ name, holderEpoch }: Visit, lease: Lease): void {
    const queue = this.#queues.get(name);
    if (queue !== undefined) queue.lease = lease;
    this.#remove(name, holderEpoch);
  }

  onRelease(name: string): void {
    this.#findFirst(name)?.latest.woken.abort();
  }

  /** Queues a refused caller if it waits and has no place yet. Returns false if there is no room. */
  join(visit: Visit, lease: Lease): boolean {
    // An earlier request of this caller may have taken a place since this one arrived.
    this.onRequest(visit);
    if (!visit.isWaiting || this.#placeOf(visit) !== undefined) return true;
    this.#sweep();
    if (this.#count >= WAITERS_MAX) return false;
    const queue = this.#queues.get(visit.name) ?? { places: new Map<bigint, Place>(), lease };
    this.#queues.set(visit.name, queue);
    queue.places.set(visit.holderEpoch, { latest: visit, presentUntil: Number.POSITIVE_INFINITY });
    this.#count += 1;
    return true;
  }

  /**
   * If a waiter is ahead of this caller, returns the most recent lease, changed to expire when that
   * waiter may be passed over.
   * @param clock The current reading of the lease clock.
   */
  findReservation({ name, holderEpoch }: Visit, clock: number): Lease | undefined {
    const queue = this.#queues.get(name);
    const first = this.#findFirst(name);
    if (queue === undefined || first === undefined || first.latest.holderEpoch === holderEpoch) {
      return undefined;
    }
    const leftMs = Math.min(PRESENT_MS, first.presentUntil - this.#timers.now());
    return { ...queue.lease, expiresAtMs: clock + Math.ceil(leftMs) };
  }

  #findFirst(name: string): Place | undefined {
    const now = this.#timers.now();
    for (const place of this.#queues.get(name)?.places.values() ?? []) {
      if (place.presentUntil > now) return place;
    }
    return undefined;
  }

  #placeOf({ name, holderEpoch }: Visit): Place | undefined {
    return this.#queues.get(name)?.places.get(holderEpoch);
  }

  #remove(name: string, holderEpoch: bigint): void {
    const places = this.#queues.get(name)?.places;
    if (places?.delete(holderEpoch) === true) this.#count -= 1;
    if (places?.size === 0) this.#queues.delete(name);
  }

  /** Forgets the waiters that have been absent for long, or all absent ones if room is needed. */
  #sweep(): void {
    const now = this.#timers.now();
    if (now < this.#sweepAt) return;
    this.#sweepAt = now + PRESENT_MS;
    const absentSince = this.#count >= WAITERS_MAX ? now : now - ABSENT_MS;
    for (const [name, { places }] of this.#queues) {
      for (const [holderEpoch, { presentUntil }] of places) {
        if (presentUntil <= absentSince) this.#remove(name, holderEpoch);
      }
    }
  }
}
