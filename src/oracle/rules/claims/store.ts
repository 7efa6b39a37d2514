/**
 * Claims as octets and numbers, without an object for any of them: a million objects would hold up
 * the garbage collector, and take three times the memory.
 */
import { DividedMap } from "../../../base/collections/divided-map.ts";
import { type Entry, type Frozen, FrozenViews } from "../../../base/collections/frozen-views.ts";
import { hashOfUtf8 } from "../../../base/collections/hash.ts";
import { HashIndex } from "../../../base/collections/hash-index.ts";
import type { OracleChange } from "../state.ts";
import { PAGE_CLAIMS, Page } from "./page.ts";
import type { Claim } from "./state.ts";
import type { AllTaken, ClaimRecorded, ClaimsTogether } from "./together.ts";

/** A claim belongs to a sequence: each may have one of this name. */
export interface ClaimName {
  readonly key: string;
  readonly name: string;
}

export class ClaimStore {
  /** By number, ascending, in the order in which claims were recorded. */
  readonly #pages = new Map<number, Page>();
  /** The sequences that have claims, and their places there. */
  readonly #keys: string[] = [];
  readonly #keyNumbers = new DividedMap<string, number>();
  /** Most claims of a moment are of one sequence. */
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

  /** How many were ever added. */
  get added(): number {
    return this.#added;
  }

  get(key: string, name: string): Claim | undefined {
    const number = this.#numberOf(key);
    if (number < 0) return undefined;
    const order = this.#index.find({ key, name }, hashFor(number, hashOfUtf8(name)));
    return order < 0 ? undefined : this.#pageOf(order).claim(order % PAGE_CLAIMS);
  }

  hasNone(key: string, claims: ClaimsTogether): boolean {
    const number = this.#numberOf(key);
    if (number < 0) return true;
    const hashes = hashesFor(number, claims);
    // among millions, one claim in a thousand has the hash of another
    for (const index of this.#index.alike(hashes)) {
      const name = claims.name(index);
      if (this.#index.find({ key, name }, hashes[index] ?? 0) >= 0) return false;
    }
    return true;
  }

  /** For claims that `hasNone` has passed. */
  addAll(taken: AllTaken): void {
    const { key, claims } = taken;
    const number = this.#numberFor(key);
    const first = this.#added;
    while (this.#added < first + claims.length)
      this.#added += this.#pageWithRoom().addAll(number, taken, this.#added - first);
    const nameOf = (index: number): ClaimName => ({ key, name: claims.name(index) });
    this.#index.addAll(nameOf, hashesFor(number, claims), first);
  }

  set(recorded: ClaimRecorded): void {
    const number = this.#numberFor(recorded.key);
    const hash = hashFor(number, hashOfUtf8(recorded.name));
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
    const hash = hashFor(number, hashOfUtf8(name));
    const order = number < 0 ? -1 : this.#index.find(id, hash);
    if (order < 0) return;
    this.#keep(order);
    this.#index.delete(id, hash, order);
    const page = this.#pageOf(order);
    page.drop(order % PAGE_CLAIMS);
    if (page.isOver) this.#pages.delete(Math.floor(order / PAGE_CLAIMS));
  }

  /**
   * In the order in which they were recorded, without the first `added` ones. Each must be read
   * before the store changes.
   */
  *entries(added = 0): IterableIterator<Entry<ClaimRecorded>> {
    const first = Math.floor(added / PAGE_CLAIMS);
    // what is added meanwhile comes last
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

  /** The claims of this moment: see `SnapshotMap.freeze`, and `entries`. */
  freeze(): Frozen<ClaimRecorded> {
    return this.#views.open(this.entries(), this.#added);
  }

  /** Saves the claim for the open views before it changes. */
  #keep(order: number): void {
    if (!this.#views.need(order)) return;
    const [page, at] = [this.#pageOf(order), order % PAGE_CLAIMS];
    const key = this.#keys[page.keyNumber(at)] ?? "";
    const item = { type: "claim", key, name: page.name(at), claim: page.claim(at) } as const;
    this.#views.keep({ item, order });
  }

  #pageWithRoom(): Page {
    const order = this.#added;
    if (order % PAGE_CLAIMS === 0) {
      const number = order / PAGE_CLAIMS;
      this.#pages.set(number, new Page(this.#pages.get(number - 1)));
    }
    return this.#pageOf(order);
  }

  #pageOf(order: number): Page {
    return this.#pages.get(Math.floor(order / PAGE_CLAIMS)) as Page;
  }

  /** -1: the sequence has no claims. */
  #numberOf(key: string): number {
    if (this.#latestKey.key !== key)
      this.#latestKey = { key, number: this.#keyNumbers.get(key) ?? -1 };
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

/** A claim where it is stored: a base has a million of them, and needs no text of any. */
export class StoredClaim implements ClaimRecorded {
  readonly type = "claim";
  readonly key: string;
  readonly #page: Page;
  readonly #at: number;

  constructor(key: string, page: Page, at: number) {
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

  /** Writes the name as UTF-8. Returns where it ends. */
  copyName(octets: DataView, to: number): number {
    return this.#page.copyName(this.#at, octets, to);
  }

  /** An object of its own, which can be copied and kept. */
  static withText(change: OracleChange): OracleChange {
    if (!(change instanceof StoredClaim)) return change;
    const { type, key, name, claim } = change;
    return { type, key, name, claim };
  }
}

/** Identifies a claim of a sequence. The length keeps apart "a", "bc" and "ab", "c". */
export function claimId(key: string, name: string): string {
  return `${key.length}:${key}${name}`;
}

function hashesFor(keyNumber: number, { hashes }: ClaimsTogether): readonly number[] {
  return hashes.map((hash) => hashFor(keyNumber, hash));
}

/** Claims of several sequences often have the same name. */
function hashFor(keyNumber: number, hash: number): number {
  return hash ^ Math.imul(keyNumber, 0x9e3779b1);
}
