/**
 * Caches the presumed leader. All calls of a client share one cache, so a leader change that one
 * call sees is visible to all. This module is pure.
 */
import type { Epoch } from "../../lib/base/epoch.ts";
import type { Endpoint } from "../../lib/net/endpoint.ts";

/** After this many consecutive abandoned requests, the leader is presumed dead. */
const ABANDONED_MAX = 3;

/** Requests that are abandoned within this many ms of each other count as one. */
const ABANDONED_TOGETHER_MS = 10;

/** The node that the client considers the leader, with its epoch if known. */
export interface Leader {
  readonly endpoint: Endpoint;
  readonly epoch: Epoch | undefined;
}

interface Entry extends Leader {
  /** When a response or a hint last confirmed this leader. */
  readonly confirmedAt: number;
}

export interface LeaderCacheOptions {
  readonly configured: readonly Endpoint[];
  /** How long a leader stays cached without a response or a hint that confirms it, in ms. */
  readonly ttlMs: number;
  readonly onChange: (leader: Leader | undefined) => void;
  /** Called for each response from a leader. */
  readonly onAnswer: (isNewEpoch: boolean) => void;
}

export class LeaderCache {
  readonly #options: LeaderCacheOptions;
  readonly #configured: ReadonlySet<Endpoint>;
  #entry: Entry | undefined;
  #epoch: Epoch | undefined;
  /** The number of requests to the cached leader that were abandoned since its last response. */
  #abandoned = 0;
  #abandonedAt = Number.NEGATIVE_INFINITY;
  /** The latest report of a node that cannot use its store, since a leader last responded. */
  #storeProblem: { readonly endpoint: Endpoint; readonly error: string } | undefined;

  constructor(options: LeaderCacheOptions) {
    this.#options = options;
    this.#configured = new Set(options.configured);
  }

  /**
   * The highest epoch in any response. It never decreases. Hints do not raise it, because only a
   * response proves that an epoch exists.
   */
  get epoch(): Epoch | undefined {
    return this.#epoch;
  }

  leader(now: number): Leader | undefined {
    const entry = this.#current(now);
    return entry === undefined ? undefined : { endpoint: entry.endpoint, epoch: entry.epoch };
  }

  /** The epoch of the cached leader, if that is `endpoint`. */
  epochOf(endpoint: Endpoint): Epoch | undefined {
    return this.#entry?.endpoint === endpoint ? this.#entry.epoch : undefined;
  }

  /**
   * Records that `endpoint` responded as the leader of `epoch`. Returns false, and changes nothing,
   * if a response from a later epoch has already been seen.
   */
  recordAnswer(endpoint: Endpoint, epoch: Epoch, now: number): boolean {
    if (this.#epoch !== undefined && epoch < this.#epoch) return false;
    const isNewEpoch = this.#epoch !== epoch;
    this.#epoch = epoch;
    this.#abandoned = 0;
    this.#storeProblem = undefined;
    this.#set({ endpoint, epoch, confirmedAt: now });
    this.#options.onAnswer(isNewEpoch);
    return true;
  }

  /**
   * Caches the leader in a hint from a non-leader, and returns whether the hint was accepted. A
   * hint is rejected if its epoch is older than a known one. A hint without an epoch is rejected
   * while a different leader with a known epoch is cached, unless it points to a configured
   * endpoint.
   */
  acceptHint(hint: Leader, now: number): boolean {
    const entry = this.#current(now);
    const isBelieved = entry?.endpoint === hint.endpoint;
    if (hint.epoch === undefined) {
      if (entry?.epoch !== undefined && !isBelieved && !this.#configured.has(hint.endpoint)) {
        return false;
      }
    } else if (
      hint.epoch < (this.#epoch ?? hint.epoch) ||
      hint.epoch < (entry?.epoch ?? hint.epoch)
    ) {
      return false;
    }
    const knownEpoch = isBelieved ? entry.epoch : undefined;
    this.#set({ endpoint: hint.endpoint, epoch: hint.epoch ?? knownEpoch, confirmedAt: now });
    return true;
  }

  /** Records the store's error in a "not leader" response, or that the response has none. */
  recordStoreError(endpoint: Endpoint, error: string | undefined): void {
    if (error !== undefined) this.#storeProblem = { endpoint, error };
    else if (this.#storeProblem?.endpoint === endpoint) this.#storeProblem = undefined;
  }

  /** Adds the store's error to a message, if a node has reported one to any call. */
  withStoreError(message: string): string {
    if (this.#storeProblem === undefined) return message;
    const { endpoint, error } = this.#storeProblem;
    return `${message}; ${endpoint} cannot use the store: ${error}`;
  }

  /** Clears the cache if it holds `endpoint`, which is unreachable or no longer the leader. */
  forget(endpoint: Endpoint): void {
    if (this.#entry?.endpoint === endpoint) this.#change(undefined);
  }

  /**
   * Records that a request to `endpoint` was abandoned without a response. One such request proves
   * nothing, because its deadline may have been short. After several in a row, the leader is
   * presumed dead and is evicted; otherwise, all callers with short deadlines would keep timing out
   * on it. Returns whether the leader was evicted.
   */
  recordAbandoned(endpoint: Endpoint, now: number): boolean {
    if (this.#entry?.endpoint !== endpoint || now - this.#abandonedAt < ABANDONED_TOGETHER_MS) {
      return false;
    }
    this.#abandonedAt = now;
    this.#abandoned += 1;
    if (this.#abandoned < ABANDONED_MAX) return false;
    this.#change(undefined);
    return true;
  }

  /** Returns the entry unless it has expired. */
  #current(now: number): Entry | undefined {
    if (this.#entry !== undefined && now - this.#entry.confirmedAt >= this.#options.ttlMs) {
      this.#change(undefined);
    }
    return this.#entry;
  }

  #set(entry: Entry): void {
    const before = this.#entry;
    if (before?.endpoint === entry.endpoint && before.epoch === entry.epoch) this.#entry = entry;
    else this.#change(entry);
  }

  #change(entry: Entry | undefined): void {
    this.#entry = entry;
    this.#abandoned = 0;
    this.#options.onChange(
      entry === undefined ? undefined : { endpoint: entry.endpoint, epoch: entry.epoch },
    );
  }
}
