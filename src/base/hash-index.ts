/**
 * Finds entries by the hashes of their keys, without an object for any of them: there may be
 * millions. The keys themselves are elsewhere. It consists of small parts, and divides one that has
 * become too large, so nobody waits while it grows.
 *
 * Most keys that are looked for are new, and reading memory takes longer than everything else here.
 * So a part is a plain list with a Bloom filter: one word of it rules out 99 of 100 new keys, and
 * the filters of a million keys take 3 MB.
 */

import { lastingMemory } from "./lasting-memory.ts";
import { enlarged } from "./octets.ts";

/** Entries of one part, at most. */
const ENTRIES = 128;
/** Words of an entry: a hash, and an order in two halves. */
const ENTRY = 3;
const LOWER_HALF = 2 ** 32;
/** So many of the highest bits of a hash choose its word in the filter of its part. */
const FILTER_BITS = 6;
const WORD_SHIFT = 32 - FILTER_BITS;
const CHUNK_BITS = 9;
/** Parts that are allocated together. */
const CHUNK_PARTS = 1 << CHUNK_BITS;
/** Parts are not divided further than by so many bits of the hash, however alike the keys are. */
const BITS_MAX = 20;

export interface Keys<K> {
  /** Whether the key of this entry is `key`. Their hashes are equal. */
  isAt(order: number, key: K): boolean;
  /** Tells all keys apart. */
  textOf(key: K): string;
}

export class HashIndex<K> {
  readonly #keys: Keys<K>;
  /** By chunk. */
  readonly #entries: Int32Array[] = [];
  readonly #filters: Int32Array[] = [];
  /** By the lowest bits of a hash. A part whose keys share fewer bits is there several times. */
  #parts = new Int32Array(1);
  /** Of each part: how many of the lowest bits its keys have in common. */
  readonly #bits: number[] = [];
  #counts = new Uint8Array(1);
  /** Those whose part is full: somebody chooses keys with equal hashes, or there are billions. */
  readonly #others = new Map<string, number>();
  #size = 0;

  constructor(keys: Keys<K>) {
    this.#keys = keys;
  }

  get size(): number {
    return this.#size;
  }

  /** The order of `key`; -1 where it is not there. */
  find(key: K, hash: number): number {
    if (this.#size === 0) return -1;
    const part = this.#partOf(hash);
    if (passes(this.#filtersOf(part)[wordOf(part, hash)] ?? 0, hash)) {
      const entries = this.#entriesOf(part);
      for (let at = startOf(part), end = this.#endOf(part); at < end; at += ENTRY)
        if (entries[at] === hash && this.#keys.isAt(orderAt(entries, at), key))
          return orderAt(entries, at);
    }
    return this.#others.size === 0 ? -1 : (this.#others.get(this.#keys.textOf(key)) ?? -1);
  }

  /** The indexes of those hashes that some key may have. */
  alike(hashes: readonly number[]): readonly number[] {
    const found: number[] = [];
    if (this.#size === 0) return found;
    if (this.#others.size > 0) return [...hashes.keys()];
    const words = this.#wordsOf(hashes);
    for (let index = 0; index < hashes.length; index++)
      if (passes(words[index] ?? 0, hashes[index] ?? 0)) found.push(index);
    return found.filter((index) => this.#isListed(hashes[index] ?? 0));
  }

  /** `key` must be new. `hash` has 32 bits, with a sign. */
  add(key: K, hash: number, order: number): void {
    if (this.#bits.length === 0) this.#newPart(0);
    this.#size += 1;
    let part = this.#partOf(hash);
    while (this.#isFull(part) && (this.#bits[part] ?? 0) < BITS_MAX) {
      this.#divide(part, hash);
      part = this.#partOf(hash);
    }
    if (this.#isFull(part)) this.#others.set(this.#keys.textOf(key), order);
    else this.#append(part, hash, order);
  }

  /** As `add` for each hash, with orders from `first` on. Few of the keys are needed. */
  addAll(keyOf: (index: number) => K, hashes: readonly number[], first: number): void {
    if (this.#bits.length === 0) this.#newPart(0);
    for (let index = 0; index < hashes.length; index++) {
      const hash = hashes[index] ?? 0;
      const part = this.#partOf(hash);
      if (this.#isFull(part)) this.add(keyOf(index), hash, first + index);
      else {
        this.#size += 1;
        this.#append(part, hash, first + index);
      }
    }
  }

  delete(key: K, hash: number, order: number): void {
    this.#size -= 1;
    const part = this.#partOf(hash);
    const entries = this.#entriesOf(part);
    const [word, end] = [wordOf(part, hash), this.#endOf(part)];
    let place = -1;
    let bits = 0; // of the others in its word
    for (let at = startOf(part); at < end; at += ENTRY) {
      const own = entries[at] ?? 0;
      if (own === hash && orderAt(entries, at) === order) place = at;
      else if (wordOf(part, own) === word) bits |= bitsOf(own);
    }
    if (place < 0) return void this.#others.delete(this.#keys.textOf(key));
    entries.copyWithin(place, end - ENTRY, end);
    this.#counts[part] = (this.#counts[part] ?? 0) - 1;
    this.#filtersOf(part)[word] = bits;
  }

  /**
   * The filter's word for each hash. The loop that reads them does little else, so that the
   * processor waits for many of them at once.
   */
  #wordsOf(hashes: readonly number[]): readonly number[] {
    const [parts, filters, words] = [this.#parts, this.#filters, hashes.slice()];
    const mask = parts.length - 1;
    for (let index = 0; index < words.length; index++) {
      const hash = words[index] as number;
      words[index] = ((parts[hash & mask] as number) << FILTER_BITS) | (hash >>> WORD_SHIFT);
    }
    for (let index = 0; index < words.length; index++) {
      const place = words[index] as number;
      const filter = filters[place >>> (CHUNK_BITS + FILTER_BITS)] as Int32Array;
      words[index] = filter[place & ((CHUNK_PARTS << FILTER_BITS) - 1)] as number;
    }
    return words;
  }

  #isListed(hash: number): boolean {
    const part = this.#partOf(hash);
    const entries = this.#entriesOf(part);
    for (let at = startOf(part), end = this.#endOf(part); at < end; at += ENTRY)
      if (entries[at] === hash) return true;
    return false;
  }

  #append(part: number, hash: number, order: number): void {
    const entries = this.#entriesOf(part);
    const at = this.#endOf(part);
    entries[at] = hash;
    entries[at + 1] = order;
    entries[at + 2] = order / LOWER_HALF;
    this.#counts[part] = (this.#counts[part] ?? 0) + 1;
    const filters = this.#filtersOf(part);
    const word = wordOf(part, hash);
    filters[word] = (filters[word] ?? 0) | bitsOf(hash);
  }

  /** Divides a part by the next bit of the hashes. `hash` is one of those that belong there. */
  #divide(lower: number, hash: number): void {
    const bits = this.#bits[lower] ?? 0;
    const bit = 1 << bits;
    const upper = this.#newPart(bits + 1);
    this.#bits[lower] = bits + 1;
    if (bit === this.#parts.length) {
      const parts = new Int32Array(2 * bit);
      parts.set(this.#parts);
      parts.set(this.#parts, bit);
      this.#parts = parts;
    }
    for (let at = (hash & (bit - 1)) + bit; at < this.#parts.length; at += 2 * bit)
      this.#parts[at] = upper;

    const entries = this.#entriesOf(lower);
    const end = this.#endOf(lower);
    this.#counts[lower] = 0;
    this.#filtersOf(lower).fill(0, wordOf(lower, 0), wordOf(lower, -1) + 1);
    // an entry that stays moves towards the start, over ones that were read
    for (let at = startOf(lower); at < end; at += ENTRY) {
      const own = entries[at] ?? 0;
      this.#append(lower + ((own >>> bits) & 1) * (upper - lower), own, orderAt(entries, at));
    }
  }

  #newPart(bits: number): number {
    const part = this.#bits.push(bits) - 1;
    if (part === this.#counts.length) this.#counts = enlarged(this.#counts, part);
    if (part === 1 || part % CHUNK_PARTS === 0) {
      const chunk = part >>> CHUNK_BITS;
      const parts = part === 0 ? 1 : CHUNK_PARTS; // most indexes never have a second one
      this.#entries[chunk] = wordsWith(this.#entries[chunk], parts * ENTRIES * ENTRY);
      this.#filters[chunk] = wordsWith(this.#filters[chunk], parts << FILTER_BITS);
    }
    return part;
  }

  #partOf(hash: number): number {
    return this.#parts[hash & (this.#parts.length - 1)] ?? 0;
  }

  #entriesOf(part: number): Int32Array {
    return this.#entries[part >>> CHUNK_BITS] as Int32Array;
  }

  #filtersOf(part: number): Int32Array {
    return this.#filters[part >>> CHUNK_BITS] as Int32Array;
  }

  #endOf(part: number): number {
    return startOf(part) + ENTRY * (this.#counts[part] ?? 0);
  }

  #isFull(part: number): boolean {
    return this.#counts[part] === ENTRIES;
  }
}

/** Where a part begins in the entries of its chunk. */
function startOf(part: number): number {
  return (part & (CHUNK_PARTS - 1)) * ENTRIES * ENTRY;
}

function orderAt(entries: Int32Array, at: number): number {
  return (entries[at + 2] ?? 0) * LOWER_HALF + ((entries[at + 1] ?? 0) >>> 0);
}

/** Where the bits of a hash are in the filters of its chunk. */
function wordOf(part: number, hash: number): number {
  return ((part & (CHUNK_PARTS - 1)) << FILTER_BITS) | (hash >>> WORD_SHIFT);
}

function passes(word: number, hash: number): boolean {
  return (bitsOf(hash) & ~word) === 0;
}

/** Up to four. Hashes in one word differ in their middle bits only, so those are spread first. */
function bitsOf(hash: number): number {
  const mixed = Math.imul(hash >>> 8, 0x9e3779b1);
  return (1 << (mixed >> 27)) | (1 << (mixed >> 22)) | (1 << (mixed >> 17)) | (1 << (mixed >> 12));
}

function wordsWith(first: Int32Array | undefined, length: number): Int32Array {
  const words = new Int32Array(lastingMemory(4 * length));
  words.set(first ?? []);
  return words;
}
