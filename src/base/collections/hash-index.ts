/**
 * Finds entries by the hashes of their keys, without an object for any of them: there may be
 * millions. The keys themselves are elsewhere. It consists of small parts, and divides one that has
 * become too large, so nobody waits while it grows.
 *
 * Reading memory takes longer than everything else here, and so does getting more of it. So a part
 * is a table with linear probing and eight bytes a slot: a key is mostly looked for, and then
 * added, within one line of the processor's cache.
 */
import { invariant } from "../invariant.ts";
import { lastingMemory } from "./lasting-memory.ts";

/** The highest bits of a hash choose its slot in a part, the lowest ones choose the part. */
const SLOT_BITS = 9;
/** Of a part. A slot has two words: a hash, or `FREE`, and the lower half of an order. */
const PART_WORDS = 2 << SLOT_BITS;
const FREE = 0;
const LOWER_HALF = 2 ** 32;
/** Entries of one part, at most: three quarters of its slots. */
const ENTRIES = 384;
const CHUNK_BITS = 7;
/** Parts that are allocated together. */
const CHUNK_PARTS = 1 << CHUNK_BITS;
/** Parts are not divided further than by so many bits of the hash, however alike the keys are. */
const BITS_MAX = 20;

/** The slots of a part while it is divided. */
const moving = new Int32Array(PART_WORDS);

export interface Keys<K> {
  /** Whether there is an entry with this order, and its key is `key`. */
  isAt(order: number, key: K): boolean;
  /** Tells all keys apart. */
  textOf(key: K): string;
}

export class HashIndex<K> {
  readonly #keys: Keys<K>;
  readonly #chunks: Int32Array[] = [];
  /** By the lowest bits of a hash. A part whose keys share fewer bits is there several times. */
  #parts = new Int32Array(1);
  /** Of each part: how many of the lowest bits its keys have in common, and its entries. */
  readonly #bits: number[] = [];
  readonly #counts: number[] = [];
  /** Those whose part is full: somebody chooses keys with equal hashes, or there are billions. */
  readonly #others = new Map<string, number>();
  #highestOrder = 0;
  #size = 0;

  constructor(keys: Keys<K>) {
    this.#keys = keys;
  }

  get size(): number {
    return this.#size;
  }

  /** The order of `key`; -1 where it is not there. */
  find(key: K, given: number): number {
    if (this.#size === 0) return -1;
    const hash = stored(given);
    const part = this.#partOf(hash);
    const words = this.#chunkOf(part);
    for (let at = homeOf(part, hash); words[at] !== FREE; at = after(at)) {
      const order = words[at] === hash ? this.#orderOf(key, words[at + 1] as number) : -1;
      if (order >= 0) return order;
    }
    return this.#others.size === 0 ? -1 : (this.#others.get(this.#keys.textOf(key)) ?? -1);
  }

  /** `key` must be new. `given` has 32 bits, with a sign. */
  add(key: K, given: number, order: number): void {
    if (this.#bits.length === 0) this.#newPart(0);
    this.#size += 1;
    this.#highestOrder = Math.max(this.#highestOrder, order);
    const hash = stored(given);
    const part = this.#partWithRoom(hash);
    if (part >= 0) this.#put(part, hash, order | 0);
    else this.#others.set(this.#keys.textOf(key), order);
  }

  /** `key` must be there, with this order. */
  delete(key: K, given: number, order: number): void {
    this.#size -= 1;
    if (this.#others.size > 0 && this.#others.delete(this.#keys.textOf(key))) return;
    const hash = stored(given);
    const part = this.#partOf(hash);
    const words = this.#chunkOf(part);
    let gap = homeOf(part, hash);
    while (words[gap] !== FREE && (words[gap] !== hash || words[gap + 1] !== (order | 0)))
      gap = after(gap);
    invariant(words[gap] !== FREE, "only a key of the index is deleted", { order });
    // a search ends at a free slot, so each entry that it would not reach moves into the gap
    for (let at = after(gap); words[at] !== FREE; at = after(at)) {
      if (distance(homeOf(part, words[at] as number), at) < distance(gap, at)) continue;
      words.copyWithin(gap, at, at + 2);
      gap = at;
    }
    words[gap] = FREE;
    this.#counts[part] = (this.#counts[part] as number) - 1;
  }

  /** Tries each order that has this lower half: there is one, until billions were added. */
  #orderOf(key: K, lower: number): number {
    let order = this.#highestOrder - ((this.#highestOrder - lower) >>> 0);
    while (order >= 0 && !this.#keys.isAt(order, key)) order -= LOWER_HALF;
    return order;
  }

  #put(part: number, hash: number, lower: number): void {
    const words = this.#chunkOf(part);
    let at = homeOf(part, hash);
    while (words[at] !== FREE) at = after(at);
    words[at] = hash;
    words[at + 1] = lower;
    this.#counts[part] = (this.#counts[part] as number) + 1;
  }

  /** Divides the part of `hash` until there is room for it; -1 where that does not help. */
  #partWithRoom(hash: number): number {
    for (;;) {
      const part = this.#partOf(hash);
      if (this.#counts[part] !== ENTRIES) return part;
      if (this.#bits[part] === BITS_MAX) return -1;
      this.#divide(part, hash);
    }
  }

  /** Divides a part by the next bit of the hashes. `hash` is one of those that belong there. */
  #divide(lower: number, hash: number): void {
    const bits = this.#bits[lower] as number;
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

    const words = this.#chunkOf(lower).subarray(startOf(lower), startOf(lower) + PART_WORDS);
    moving.set(words);
    words.fill(FREE);
    this.#counts[lower] = 0;
    for (let at = 0; at < PART_WORDS; at += 2) {
      const own = moving[at] as number;
      const part = lower + ((own >>> bits) & 1) * (upper - lower); // a branch would be mispredicted
      if (own !== FREE) this.#put(part, own, moving[at + 1] as number);
    }
  }

  #newPart(bits: number): number {
    const part = this.#bits.push(bits) - 1;
    this.#counts.push(0);
    if (part === 1 || part % CHUNK_PARTS === 0) {
      const parts = part === 0 ? 1 : CHUNK_PARTS; // most indexes never have a second one
      const words = new Int32Array(lastingMemory(4 * parts * PART_WORDS));
      words.set(this.#chunks[part >>> CHUNK_BITS] ?? []);
      this.#chunks[part >>> CHUNK_BITS] = words;
    }
    // Memory that is read before it was ever written takes the system two page faults.
    this.#chunkOf(part).fill(FREE, startOf(part), startOf(part) + PART_WORDS);
    return part;
  }

  #partOf(hash: number): number {
    return this.#parts[hash & (this.#parts.length - 1)] as number;
  }

  #chunkOf(part: number): Int32Array {
    return this.#chunks[part >>> CHUNK_BITS] as Int32Array;
  }
}

/** A hash as a slot holds it. */
function stored(hash: number): number {
  return hash === FREE ? 1 : hash;
}

/** Where a part begins in its chunk. */
function startOf(part: number): number {
  return (part & (CHUNK_PARTS - 1)) * PART_WORDS;
}

/** The slot where the search for a hash begins. */
function homeOf(part: number, hash: number): number {
  return startOf(part) + 2 * (hash >>> (32 - SLOT_BITS));
}

/** The first slot of a part follows its last. */
function after(at: number): number {
  return (at & -PART_WORDS) | ((at + 2) & (PART_WORDS - 1));
}

function distance(from: number, to: number): number {
  return (to - from) & (PART_WORDS - 1);
}
