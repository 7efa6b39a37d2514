/**
 * A map that grows without long pauses. A `Map` copies all of its entries whenever it doubles in
 * size, which blocks the process for about 100 ms at half a million entries. This map consists of
 * small maps, called parts, and splits a part when it becomes too large.
 */

import { hashNumber, hashString } from "./hash.ts";

/** The maximum number of entries per part. Splitting a part takes about a millisecond. */
const PART_MAX = 8_192;
/** The maximum number of hash bits by which parts are split, however similar the keys are. */
const BITS_MAX = 16;

interface Part<K, V> {
  /** The number of low hash bits that all keys in this part share. */
  readonly bits: number;
  readonly entries: Map<K, V>;
}

/** The map is unordered. Keys that are neither strings nor numbers stay in one part. */
export class DividedMap<K, V> {
  /** Indexed by the low bits of a hash. A part whose keys share fewer bits appears repeatedly. */
  #parts: readonly Part<K, V>[] = [{ bits: 0, entries: new Map() }];
  #size = 0;
  readonly #partMax: number;

  /** @param partMax The maximum number of entries per part. Only tests override it. */
  constructor(partMax = PART_MAX) {
    this.#partMax = partMax;
  }

  get size(): number {
    return this.#size;
  }

  /** The number of entries in the largest part. */
  get largestPart(): number {
    return Math.max(...this.#parts.map(({ entries }) => entries.size));
  }

  has(key: K): boolean {
    return this.#partOf(key)?.entries.has(key) === true;
  }

  get(key: K): V | undefined {
    return this.#partOf(key)?.entries.get(key);
  }

  /** `key` must be new. */
  add(key: K, value: V): void {
    let part = this.#partOf(key);
    while (part !== undefined && part.entries.size >= this.#partMax && isDivisible(part, key)) {
      this.#divide(part, hashOf(key));
      part = this.#partOf(key);
    }
    part?.entries.set(key, value);
    this.#size += 1;
  }

  delete(key: K): void {
    if (this.#partOf(key)?.entries.delete(key) === true) this.#size -= 1;
  }

  clear(): void {
    this.#parts = [{ bits: 0, entries: new Map() }];
    this.#size = 0;
  }

  #partOf(key: K): Part<K, V> | undefined {
    const parts = this.#parts;
    return parts.length === 1 ? parts[0] : parts[hashOf(key) & (parts.length - 1)];
  }

  /** Splits a part by the next bit of its keys' hashes. `hash` belongs to one of its keys. */
  #divide({ bits, entries }: Part<K, V>, hash: number): void {
    const bit = 2 ** bits;
    const lower = { bits: bits + 1, entries: new Map<K, V>() };
    const upper = { bits: bits + 1, entries: new Map<K, V>() };
    for (const [key, value] of entries) {
      ((hashOf(key) & bit) === 0 ? lower : upper).entries.set(key, value);
    }
    const parts = bit === this.#parts.length ? [...this.#parts, ...this.#parts] : [...this.#parts];
    for (let place = hash & (bit - 1); place < parts.length; place += bit) {
      parts[place] = (place & bit) === 0 ? lower : upper;
    }
    this.#parts = parts;
  }
}

function isDivisible({ bits }: Part<unknown, unknown>, key: unknown): boolean {
  return bits < BITS_MAX && (typeof key === "string" || typeof key === "number");
}

function hashOf(key: unknown): number {
  if (typeof key === "string") return hashString(key);
  return typeof key === "number" ? hashNumber(key) : 0;
}
