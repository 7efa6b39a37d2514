/**
 * A hash index for millions of entries that allocates no object per entry. The keys are stored
 * elsewhere. The index consists of small parts and splits a part when it becomes too large, so it
 * grows without long pauses.
 *
 * Memory access and allocation dominate its cost. Each part is therefore a linear-probing table
 * with eight bytes per slot, so that a lookup and the following insert usually touch one cache
 * line.
 */

import { allocateLongLived } from "../../../lib/base/collections/long-lived-memory.ts";
import { invariant } from "../../../lib/base/invariant.ts";

/** The high bits of a hash select its slot within a part, and the low bits select the part. */
const SLOT_BITS = 9;
/** Words per part. A slot has two words: a hash or `FREE`, and the low 32 bits of an order. */
const PART_WORDS = 2 << SLOT_BITS;
const FREE = 0;
const LOWER_HALF = 2 ** 32;
/** The maximum number of entries per part: three quarters of its slots. */
const ENTRIES = 384;
const CHUNK_BITS = 7;
/** The number of parts that are allocated together. */
const CHUNK_PARTS = 1 << CHUNK_BITS;
/** The maximum number of hash bits by which parts are split, however similar the keys are. */
const BITS_MAX = 20;

/** Scratch space for the slots of a part that is being split. */
const moving = new Int32Array(PART_WORDS);

export interface Keys<K> {
  /** Whether there is an entry with this order, and its key is `key`. */
  isAt(order: number, key: K): boolean;
  /** Returns a string that uniquely identifies the key. */
  textOf(key: K): string;
}

export class HashIndex<K> {
  readonly #keys: Keys<K>;
  readonly #chunks: Int32Array[] = [];
  /** Indexed by the low bits of a hash. A part whose keys share fewer bits appears repeatedly. */
  #parts = new Int32Array(1);
  /** For each part, the number of low hash bits that its keys share, and its entry count. */
  readonly #bits: number[] = [];
  readonly #counts: number[] = [];
  /** Overflow from full parts, needed only with deliberate hash collisions or billions of keys. */
  readonly #others = new Map<string, number>();
  #highestOrder = 0;
  #size = 0;

  constructor(keys: Keys<K>) {
    this.#keys = keys;
  }

  get size(): number {
    return this.#size;
  }

  /** Returns the order of `key`, or -1 if it is not in the index. */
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

  /** `key` must be new. `given` is its hash, a signed 32-bit integer. */
  add(key: K, given: number, order: number): void {
    if (this.#bits.length === 0) this.#newPart(0);
    this.#size += 1;
    this.#highestOrder = Math.max(this.#highestOrder, order);
    const hash = stored(given);
    const part = this.#partWithRoom(hash);
    if (part >= 0) this.#put(part, hash, order | 0);
    else this.#others.set(this.#keys.textOf(key), order);
  }

  /** `key` must be in the index with this order. */
  delete(key: K, given: number, order: number): void {
    this.#size -= 1;
    if (this.#others.size > 0 && this.#others.delete(this.#keys.textOf(key))) return;
    const hash = stored(given);
    const part = this.#partOf(hash);
    const words = this.#chunkOf(part);
    let gap = homeOf(part, hash);
    while (words[gap] !== FREE && (words[gap] !== hash || words[gap + 1] !== (order | 0))) {
      gap = after(gap);
    }
    invariant(words[gap] !== FREE, "only a key that is in the index is deleted", { order });
    // A search stops at a free slot, so move any entry that would become unreachable into the gap.
    for (let at = after(gap); words[at] !== FREE; at = after(at)) {
      if (distance(homeOf(part, words[at] as number), at) < distance(gap, at)) continue;
      words.copyWithin(gap, at, at + 2);
      gap = at;
    }
    words[gap] = FREE;
    this.#counts[part] = (this.#counts[part] as number) - 1;
  }

  /** Tries each order with these low 32 bits. There is only one until 2^32 entries were added. */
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

  /** Splits the part of `hash` until it has room. Returns -1 if it cannot be split further. */
  #partWithRoom(hash: number): number {
    for (;;) {
      const part = this.#partOf(hash);
      if (this.#counts[part] !== ENTRIES) return part;
      if (this.#bits[part] === BITS_MAX) return -1;
      this.#divide(part, hash);
    }
  }

  /** Splits a part by the next bit of the hashes. `hash` is any hash that maps to the part. */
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
    for (let at = (hash & (bit - 1)) + bit; at < this.#parts.length; at += 2 * bit) {
      this.#parts[at] = upper;
    }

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
      const parts = part === 0 ? 1 : CHUNK_PARTS; // most indexes need only one part
      const words = new Int32Array(allocateLongLived(4 * parts * PART_WORDS));
      words.set(this.#chunks[part >>> CHUNK_BITS] ?? []);
      this.#chunks[part >>> CHUNK_BITS] = words;
    }
    // Reading memory before its first write would cause two page faults instead of one.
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

/** Maps a hash to the value that a slot stores, which is never `FREE`. */
function stored(hash: number): number {
  return hash === FREE ? 1 : hash;
}

/** Returns the offset of a part in its chunk. */
function startOf(part: number): number {
  return (part & (CHUNK_PARTS - 1)) * PART_WORDS;
}

/** The slot where the search for a hash begins. */
function homeOf(part: number, hash: number): number {
  return startOf(part) + 2 * (hash >>> (32 - SLOT_BITS));
}

/** Returns the next slot, wrapping around at the end of the part. */
function after(at: number): number {
  return (at & -PART_WORDS) | ((at + 2) & (PART_WORDS - 1));
}

function distance(from: number, to: number): number {
  return (to - from) & (PART_WORDS - 1);
}
