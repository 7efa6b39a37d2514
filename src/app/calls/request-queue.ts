/**
 * The requests that wait to run a query or a schema. Callers take turns. The queue can be longer
 * than a request may wait, so an expired request leaves its caller's place for its retry.
 */
import { QUEUED_MS_MAX } from "../../server/requests/pending-requests.ts";
import { FairQueue } from "../process/fair-queue.ts";

export interface QueuedRequest {
  /** Identifies the connection or the session. */
  readonly caller: unknown;
  /**
   * Recognises a retry, which arrives on a new connection. A wrong match affects only the order. It
   * is undefined for a request that is not retried.
   */
  readonly retryKey: string | undefined;
  /** The time from which its code must not start, by this node's monotonic clock. */
  readonly expiresAt: number;
}

/** Stands in for an expired request, without retaining its input. */
interface Place extends QueuedRequest {
  readonly isPlace: true;
}

const PLACES_MAX = 4_096;

export class RequestQueue<Request extends QueuedRequest> {
  readonly #turns = new FairQueue<unknown, Request | Place>();
  /** The places in `#turns`, by caller. */
  readonly #places = new Map<unknown, Place>();

  get size(): number {
    return this.#turns.size - this.#places.size;
  }

  /** Lists the waiting requests in the order in which they run. */
  list(): readonly Request[] {
    return [...this.#turns.values()].filter((each): each is Request => !("isPlace" in each));
  }

  add(request: Request): void {
    this.#turns.add(request.caller, request);
    for (const place of this.#places.values()) {
      if (place.retryKey !== request.retryKey) continue;
      this.#turns.advance(request.caller, place.caller);
      return this.#release(place);
    }
  }

  delete(request: Request): void {
    this.#turns.delete(request.caller, request);
  }

  endTurn({ caller }: Request): void {
    this.#turns.endTurn(caller);
  }

  /** Removes and returns the requests that have expired. */
  takeExpired(now: number): readonly Request[] {
    for (const place of this.#places.values()) {
      if (now >= place.expiresAt) this.#release(place);
    }
    const expired = this.list().filter(({ expiresAt }) => now >= expiresAt);
    for (const request of expired) {
      this.#keepPlace(request);
      this.delete(request);
    }
    return expired;
  }

  clear(): void {
    this.#turns.clear();
    this.#places.clear();
  }

  #keepPlace({ caller, retryKey, expiresAt }: Request): void {
    if (retryKey === undefined || this.#places.has(caller)) return;
    if (this.#places.size === PLACES_MAX) return;
    const place: Place = { isPlace: true, caller, retryKey, expiresAt: expiresAt + QUEUED_MS_MAX };
    this.#places.set(caller, place);
    this.#turns.add(caller, place);
  }

  #release(place: Place): void {
    this.#places.delete(place.caller);
    this.#turns.delete(place.caller, place);
  }
}
