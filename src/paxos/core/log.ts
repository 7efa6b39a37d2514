/**
 * The in-memory log. It holds the origin of every slot, stored as runs, and the entries starting at
 * `cachedFrom`. All undecided entries are in memory. Decided entries are kept up to `cacheBytes`,
 * for peers that are slightly behind.
 */
import { type Slot, slot } from "../../lib/base/ids.ts";
import { InvariantViolation } from "../../lib/base/invariant.ts";
import { BALLOT_ZERO, type Ballot, compareBallots, sameBallot } from "./model/ballot.ts";
import type { OriginRun, Recovered } from "./model/effects.ts";
import type { Entry } from "./model/entry.ts";
import type { LogPoint } from "./model/snapshot.ts";

export class EntryLog {
  #begin: LogPoint;
  #runs: OriginRun[];
  /**
   * `#cache[0]` is the entry at `#cachedFrom`. Empty only if there is no entry after the compacted
   * part.
   */
  #cache: Entry[];
  #cachedFrom: Slot;
  #cachedBytes = 0;
  #last: Slot;

  constructor({ image, runs, tail }: Recovered) {
    this.#begin = {
      slot: image.compactedThrough,
      origin: image.compactedOrigin,
      chain: image.compactedChain,
    };
    this.#runs = [...runs];
    // A storage may return compacted entries. A sync from one of them would need the origin of the
    // slot before it, which is no longer known.
    this.#cache = tail.filter((entry) => entry.slot > image.compactedThrough);
    this.#cachedFrom = this.#cache[0]?.slot ?? slot(image.last + 1);
    this.#last = image.last;
    for (const entry of this.#cache) this.#cachedBytes += entry.record.length;
    const isComplete =
      this.#cachedFrom <= Math.max(image.decidedThrough, image.compactedThrough + 1) &&
      this.#cachedFrom + this.#cache.length - 1 === image.last;
    if (!isComplete) {
      throw new InvariantViolation("a recovered log has every entry from the last decided one on", {
        from: this.#cachedFrom,
        last: image.last,
      });
    }
  }

  /** The last compacted entry; the log begins after it. */
  get begin(): LogPoint {
    return this.#begin;
  }

  get compactedThrough(): Slot {
    return this.#begin.slot;
  }

  get last(): Slot {
    return this.#last;
  }

  get lastOrigin(): Ballot {
    return this.originAt(this.#last);
  }

  get lastChain(): number {
    const chain = this.chainAt(this.#last);
    if (chain === undefined) {
      throw new InvariantViolation("the end of the log is in memory", { last: this.#last });
    }
    return chain;
  }

  get runs(): readonly OriginRun[] {
    return this.#runs;
  }

  get cachedFrom(): Slot {
    return this.#cachedFrom;
  }

  get cachedEntries(): number {
    return this.#cache.length;
  }

  /** The size of the cached records, in bytes. */
  get cachedBytes(): number {
    return this.#cachedBytes;
  }

  /** The origin at `at`, a slot of the log; `BALLOT_ZERO` at slot 0. */
  originAt(at: Slot): Ballot {
    if (at === 0) return BALLOT_ZERO;
    if (at === this.#begin.slot) return this.#begin.origin;
    if (at > this.#last || at < this.compactedThrough) {
      throw new InvariantViolation("only slots of the log have an origin", {
        at,
        last: this.#last,
      });
    }
    for (let index = this.#runs.length - 1; index >= 0; index--) {
      const run = this.#runs[index];
      if (run !== undefined && run.from <= at) return run.origin;
    }
    throw new InvariantViolation("every slot of the log has an origin", { at });
  }

  /**
   * Whether this log has an entry with this origin at `at`. A slot before the last compacted one
   * always agrees, because its origin is no longer known. That is right for a decided entry, but a
   * deposed leader's undecided entry may differ.
   */
  agrees(at: Slot, origin: Ballot): boolean {
    return (
      at < this.compactedThrough || (at <= this.#last && sameBallot(this.originAt(at), origin))
    );
  }

  /** The entry at `at`, if it is in memory. */
  entryAt(at: Slot): Entry | undefined {
    return this.#cache[at - this.#cachedFrom];
  }

  /** The chain at `at`; undefined if that entry is not in memory. */
  chainAt(at: Slot): number | undefined {
    if (at === 0) return 0;
    return at === this.#begin.slot ? this.#begin.chain : this.entryAt(at)?.chain;
  }

  append(entry: Entry): void {
    if (entry.slot !== this.#last + 1) {
      throw new InvariantViolation("the log has no hole", { last: this.#last, slot: entry.slot });
    }
    const last = this.lastOrigin;
    const order = compareBallots(entry.origin, last);
    if (order < 0) {
      throw new InvariantViolation("origins never go down along the log (INV-4)", {
        slot: entry.slot,
        before: last,
        origin: entry.origin,
      });
    }
    if (order > 0 || this.#runs.length === 0) {
      this.#runs.push({ from: entry.slot, origin: entry.origin });
    }
    this.#cache.push(entry);
    this.#cachedBytes += entry.record.length;
    this.#last = entry.slot;
  }

  /** S4. Removes all entries up to and including `point`, which is an entry of this log. */
  compact(point: LogPoint): void {
    if (point.slot < this.#begin.slot || !sameBallot(this.originAt(point.slot), point.origin)) {
      throw new InvariantViolation("a log is compacted through one of its own entries", {
        begin: this.#begin,
        point,
      });
    }
    const chain = this.chainAt(point.slot);
    if (chain !== undefined && chain !== point.chain) {
      throw new InvariantViolation("a snapshot has the chain of the log that it covers", {
        chain,
        point,
      });
    }
    this.#begin = point;
    if (point.slot >= this.#cachedFrom) this.#dropCached(point.slot + 1 - this.#cachedFrom);
    if (this.#cache.length === 0) this.#cachedFrom = slot(this.#last + 1);
    const run = this.#runs.findLastIndex(({ from }) => from <= point.slot + 1);
    this.#runs = point.slot === this.#last ? [] : this.#runs.slice(Math.max(0, run));
  }

  /**
   * S2. Makes the log begin after `point`. Later entries are kept only with `keepTail`: they
   * continue the entry that `point` describes.
   */
  install(point: LogPoint, keepTail: boolean): void {
    if (keepTail) return this.compact(point);
    this.#begin = point;
    this.#runs = [];
    this.#cache = [];
    this.#cachedBytes = 0;
    this.#last = point.slot;
    this.#cachedFrom = slot(point.slot + 1);
  }

  /** Removes `from` and everything after it. */
  truncateFrom(from: Slot): void {
    if (from <= this.compactedThrough || from < this.#cachedFrom) {
      throw new InvariantViolation("only entries in memory are removed", { from });
    }
    for (const entry of this.#cache.splice(from - this.#cachedFrom)) {
      this.#cachedBytes -= entry.record.length;
    }
    while ((this.#runs.at(-1)?.from ?? 0) >= from) this.#runs.pop();
    this.#last = slot(from - 1);
  }

  /**
   * The entries after slot `after`, up to and including slot `through`: as many as fit into
   * `maxBytes`, but at least one. They must be in memory.
   */
  slice(after: Slot, through: Slot, maxBytes: number): readonly Entry[] {
    const first = after + 1 - this.#cachedFrom;
    if (first < 0) {
      throw new InvariantViolation("only entries in memory are sent", {
        after,
        cachedFrom: this.#cachedFrom,
      });
    }
    let bytes = 0;
    let end = first;
    for (; end <= through - this.#cachedFrom; end++) {
      bytes += this.#cache[end]?.record.length ?? 0;
      if (bytes > maxBytes && end > first) break;
    }
    return this.#cache.slice(first, end);
  }

  /** The size of the cached records after slot `after`, up to and including slot `through`. */
  bytesBetween(after: Slot, through: Slot): number {
    let bytes = 0;
    for (let at = after + 1; at <= through; at++) {
      bytes += this.#cache[at - this.#cachedFrom]?.record.length ?? 0;
    }
    return bytes;
  }

  /**
   * Drops cached entries before slot `before` once the cache uses more than `maxBytes` of heap. An
   * eviction copies the remaining entries. To keep evictions rare, each frees at least an eighth of
   * the limit, and is deferred while only a few entries can be dropped.
   */
  evict(before: Slot, maxBytes: number): void {
    const evictable = before - this.#cachedFrom;
    let held = this.#cachedBytes + this.#cache.length * ENTRY_BYTES;
    if (held <= maxBytes || evictable * 16 < this.#cache.length) return;
    let count = 0;
    for (; count < evictable && held > maxBytes * KEPT; count++) {
      held -= (this.#cache[count]?.record.length ?? 0) + ENTRY_BYTES;
    }
    this.#dropCached(count);
  }

  #dropCached(count: number): void {
    for (let index = 0; index < count; index++) {
      this.#cachedBytes -= this.#cache[index]?.record.length ?? 0;
    }
    this.#cache = this.#cache.slice(count);
    this.#cachedFrom = slot(this.#cachedFrom + count);
  }
}

/** The fraction of `maxBytes` that remains after an eviction. */
const KEPT = 7 / 8;

/** The measured heap overhead per entry, in bytes: an object, two views, a buffer and a ballot. */
export const ENTRY_BYTES = 512;
