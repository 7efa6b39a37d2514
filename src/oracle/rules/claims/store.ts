/**
 * Stores claims in typed arrays instead of one object per claim. A million objects would slow down
 * the garbage collector and use three times as much memory.
 */

import { DividedMap } from "../../../lib/base/collections/divided-map.ts";
import {
  type Entry,
  type Frozen,
  FrozenViews,
} from "../../../lib/base/collections/frozen-views.ts";
import { hashString } from "../../../lib/base/collections/hash.ts";
import { invariant } from "../../../lib/base/invariant.ts";
import type { Claim, ClaimRecorded } from "./claim.ts";
import { HashIndex } from "./hash-index.ts";
import { ClaimStorePage, PAGE_CLAIMS } from "./page.ts";

/** Identifies a claim. Claim names are scoped to a sequence. */
export interface ClaimName {
  readonly key: string;
  readonly name: string;
}

export class ClaimStore {
  /** The pages by page number, in ascending order, which is the insertion order of the claims. */
  readonly #pages = new Map<number, ClaimStorePage>();
  /** The keys of the sequences that have claims. `#keyNumbers` maps each key to its index here. */
  readonly #keys: string[] = [];
  readonly #keyNumbers = new DividedMap<string, number>();
  /** Caches the last key lookup, because consecutive claims usually belong to the same sequence. */
  #latestKey = { key: "", number: -1 };
  readonly #index = new HashIndex<ClaimName>({
    isAt: (order, { key, name }) =>
      this.#pages.has(Math.floor(order / PAGE_CLAIMS)) &&
      this.#pageOf(order).isAt(order % PAGE_CLAIMS, this.#numberOf(key), name),
    textOf: ({ key, name }) => claimId(key, name),
  });
  readonly #views = new FrozenViews<ClaimRecorded>();
  #added = 0;

  get size(): number {
    return this.#index.size;
  }

  /** The number of claims that were ever added. */
  get added(): number {
    return this.#added;
  }

  get(key: string, name: string): Claim | undefined {
    const number = this.#numberOf(key);
    if (number < 0) return undefined;
    const order = this.#index.find({ key, name }, hashFor(number, name));
    return order < 0 ? undefined : this.#pageOf(order).claim(order % PAGE_CLAIMS);
  }

  set(recorded: ClaimRecorded): void {
    const number = this.#numberFor(recorded.key);
    const hash = hashFor(number, recorded.name);
    const known = this.#index.find(recorded, hash);
    if (known >= 0) {
      this.#keep(known);
      return this.#pageOf(known).write(known % PAGE_CLAIMS, recorded.claim);
    }
    this.#pageWithRoom().add(number, recorded);
    this.#index.add(recorded, hash, this.#added++);
  }

  delete(key: string, name: string): void {
    const number = this.#numberOf(key);
    const id = { key, name };
    const hash = hashFor(number, name);
    const order = number < 0 ? -1 : this.#index.find(id, hash);
    if (order < 0) return;
    this.#keep(order);
    this.#index.delete(id, hash, order);
    const page = this.#pageOf(order);
    page.drop(order % PAGE_CLAIMS);
    if (page.isFullyDropped) this.#pages.delete(Math.floor(order / PAGE_CLAIMS));
  }

  /**
   * Yields the claims in insertion order, starting at insertion number `added`. Insertions count
   * from 0, and include claims that have since been deleted. Each entry must be read before the
   * store changes.
   */
  *entries(added = 0): IterableIterator<Entry<ClaimRecorded>> {
    const first = Math.floor(added / PAGE_CLAIMS);
    // Claims that are added during the iteration are yielded last.
    for (let number = first; number * PAGE_CLAIMS < this.#added; number++) {
      const page = this.#pages.get(number);
      if (page === undefined) continue;
      for (let at = 0; at < page.length; at++) {
        const order = number * PAGE_CLAIMS + at;
        if (order < added || page.isGone(at)) continue;
        yield { item: new StoredClaim(this.#keys[page.keyNumber(at)] ?? "", page, at), order };
      }
    }
  }

  /** Like `entries`, but yields only the claims of one sequence, without scanning the others. */
  *entriesOf(key: string, added = 0): IterableIterator<Entry<ClaimRecorded>> {
    const keyNumber = this.#numberOf(key);
    if (keyNumber < 0) return;
    const first = Math.floor(added / PAGE_CLAIMS);
    for (const [number, page] of this.#pages) {
      if (number < first) continue;
      for (const at of page.positionsOf(keyNumber)) {
        const order = number * PAGE_CLAIMS + at;
        if (order < added || page.isGone(at)) continue;
        invariant(page.keyNumber(at) === keyNumber, "a listed claim belongs to its sequence");
        yield { item: new StoredClaim(key, page, at), order };
      }
    }
  }

  /** Returns a point-in-time view of the claims. See `SnapshotMap.freeze` and `entries`. */
  freeze(): Frozen<ClaimRecorded> {
    return this.#views.open(this.entries(), this.#added);
  }

  /** Copies a claim for the open views before it is modified. */
  #keep(order: number): void {
    if (!this.#views.need(order)) return;
    const page = this.#pageOf(order);
    const at = order % PAGE_CLAIMS;
    const key = this.#keys[page.keyNumber(at)] ?? "";
    const item = { type: "claim", key, name: page.name(at), claim: page.claim(at) } as const;
    this.#views.keep({ item, order });
  }

  #pageWithRoom(): ClaimStorePage {
    const order = this.#added;
    if (order % PAGE_CLAIMS === 0) {
      const number = order / PAGE_CLAIMS;
      this.#pages.set(number, new ClaimStorePage(this.#pages.get(number - 1)));
    }
    return this.#pageOf(order);
  }

  #pageOf(order: number): ClaimStorePage {
    return this.#pages.get(Math.floor(order / PAGE_CLAIMS)) as ClaimStorePage;
  }

  /** Returns -1 if the sequence has never had a claim in this store. */
  #numberOf(key: string): number {
    if (this.#latestKey.key !== key) {
      this.#latestKey = { key, number: this.#keyNumbers.get(key) ?? -1 };
    }
    return this.#latestKey.number;
  }

  #numberFor(key: string): number {
    const known = this.#numberOf(key);
    if (known >= 0) return known;
    const number = this.#keys.push(key) - 1;
    this.#keyNumbers.add(key, number);
    this.#latestKey = { key, number };
    return number;
  }
}

/**
 * A reference to a claim in its page. A base may contain a million claims, and this class allows
 * writing them without decoding their names into strings.
 */
export class StoredClaim implements ClaimRecorded {
  readonly type = "claim";
  readonly key: string;
  readonly #page: ClaimStorePage;
  readonly #at: number;

  constructor(key: string, page: ClaimStorePage, at: number) {
    this.key = key;
    this.#page = page;
    this.#at = at;
  }

  get name(): string {
    return this.#page.name(this.#at);
  }

  get claim(): Claim {
    return this.#page.claim(this.#at);
  }

  /** Writes the name as UTF-8 and returns the end offset. */
  copyName(bytes: DataView, to: number): number {
    return this.#page.copyName(this.#at, bytes, to);
  }

  /** Returns a plain object that is safe to copy and retain. */
  toPlain(): ClaimRecorded {
    return { type: this.type, key: this.key, name: this.name, claim: this.claim };
  }
}

/** Identifies a claim of a sequence. The length prefix distinguishes "a", "bc" from "ab", "c". */
export function claimId(key: string, name: string): string {
  return `${key.length}:${key}${name}`;
}

/** Mixes in the sequence, because claims of different sequences often have the same name. */
function hashFor(keyNumber: number, name: string): number {
  return hashString(name) ^ Math.imul(keyNumber, 0x9e3779b1);
}
