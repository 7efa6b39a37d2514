/**
 * The node that a client believes to be the leader. Pure. All calls of a client share one cache, so
 * that each sees a change of leader as soon as one of them does.
 */
import type { Epoch } from "../../base/epoch.ts";
import type { Endpoint } from "../../net/endpoint.ts";

/** After so many abandoned requests in a row the leader is presumed dead. */
const ABANDONED_MAX = 3;

/** Requests that are abandoned within this time count as one, ms. */
const ABANDONED_TOGETHER_MS = 10;

/** The node that is believed to lead, and its epoch where that is known. */
export interface Leader {
  readonly endpoint: Endpoint;
  readonly epoch: Epoch | undefined;
}

interface Entry extends Leader {
  /** When an answer or a hint last confirmed it. */
  readonly confirmedAt: number;
}

export interface LeaderCacheOptions {
  readonly configured: readonly Endpoint[];
  /** How long a leader is believed in without an answer from it or a hint to it, ms. */
  readonly ttlMs: number;
  readonly onChange: (leader: Leader | undefined) => void;
  /** Called for each answer of a leader. */
  readonly onAnswer: (isNewEpoch: boolean) => void;
}

export class LeaderCache {
  readonly #options: LeaderCacheOptions;
  readonly #configured: ReadonlySet<Endpoint>;
  #entry: Entry | undefined;
  #epoch: Epoch | undefined;
  /** Requests to the believed leader that were abandoned, since its last answer. */
  #abandoned = 0;
  #abandonedAt = Number.NEGATIVE_INFINITY;

  constructor(options: LeaderCacheOptions) {
    this.#options = options;
    this.#configured = new Set(options.configured);
  }

  /**
   * The highest epoch of any answer. It never goes down, and hints do not raise it: only an answer
   * proves that an epoch exists.
   */
  get epoch(): Epoch | undefined {
    return this.#epoch;
  }

  leader(now: number): Leader | undefined {
    const entry = this.#current(now);
    return entry === undefined ? undefined : { endpoint: entry.endpoint, epoch: entry.epoch };
  }

  /**
   * `endpoint` answered as the leader of `epoch`. Returns false, and changes nothing, where an
   * answer of a later epoch was seen before.
   */
  recordAnswer(endpoint: Endpoint, epoch: Epoch, now: number): boolean {
    if (this.#epoch !== undefined && epoch < this.#epoch) return false;
    const isNewEpoch = this.#epoch !== epoch;
    this.#epoch = epoch;
    this.#abandoned = 0;
    this.#set({ endpoint, epoch, confirmedAt: now });
    this.#options.onAnswer(isNewEpoch);
    return true;
  }

  /**
   * A node that does not lead named the leader. Returns whether to believe it. A hint of an earlier
   * epoch than is known is refused. So is one without an epoch while the epoch of another leader is
   * known, unless it names a configured endpoint.
   */
  acceptHint(hint: Leader, now: number): boolean {
    const entry = this.#current(now);
    const isBelieved = entry?.endpoint === hint.endpoint;
    if (hint.epoch === undefined) {
      if (entry?.epoch !== undefined && !isBelieved && !this.#configured.has(hint.endpoint))
        return false;
    } else if (
      hint.epoch < (this.#epoch ?? hint.epoch) ||
      hint.epoch < (entry?.epoch ?? hint.epoch)
    )
      return false;
    const knownEpoch = isBelieved ? entry.epoch : undefined;
    this.#set({ endpoint: hint.endpoint, epoch: hint.epoch ?? knownEpoch, confirmedAt: now });
    return true;
  }

  /** `endpoint` does not lead or cannot be reached. No effect where another node is believed in. */
  forget(endpoint: Endpoint): void {
    if (this.#entry?.endpoint === endpoint) this.#change(undefined);
  }

  /**
   * A request to `endpoint` was abandoned before there was an answer. One such request proves
   * nothing, as its caller may have had little time. Several in a row mean that the leader is dead:
   * it is forgotten, or callers with short deadlines would all fail waiting for it. Returns whether
   * it was forgotten.
   */
  recordAbandoned(endpoint: Endpoint, now: number): boolean {
    if (this.#entry?.endpoint !== endpoint || now - this.#abandonedAt < ABANDONED_TOGETHER_MS)
      return false;
    this.#abandonedAt = now;
    this.#abandoned += 1;
    if (this.#abandoned < ABANDONED_MAX) return false;
    this.#change(undefined);
    return true;
  }

  /** The entry, unless its time is over. */
  #current(now: number): Entry | undefined {
    if (this.#entry !== undefined && now - this.#entry.confirmedAt >= this.#options.ttlMs)
      this.#change(undefined);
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
