/** The storage of a `ClaimStore`. A page holds the names and blocks of a few thousand claims. */

import { allocateLongLived } from "../../../lib/base/collections/long-lived-memory.ts";
import { putAscii } from "../../../lib/base/encoding/byte-arrays.ts";
import { decodeUtf8Strict, encodeUtf8 } from "../../../lib/base/encoding/bytes.ts";
import { CLAIM_BYTES_MAX } from "../limits.ts";
import type { Claim, ClaimRecorded } from "./claim.ts";
import { ClaimRuns } from "./runs.ts";

/**
 * The number of claims per page, a power of two. A page is retained until all of its claims are
 * dropped. With many small pages and a few million claims, V8 would run a full garbage collection
 * several times per second.
 */
export const PAGE_CLAIMS = 4_096;
/** The date that is stored for a claim without a date. */
const UNDATED = -1;
/** A flag that is added to the run number of a dropped claim. */
const GONE = 0x8000;
/** The initial capacity of the first page. */
const FIRST = { bytes: 131_072, runs: 16 };
/** Scratch space for `#sortByKey`. All pages share it, because allocations are slow. */
const sortKeys = new Float64Array(PAGE_CLAIMS);

/** Consecutive claims, in insertion order. */
export class ClaimStorePage {
  /** The claim names, concatenated as UTF-8. */
  #bytes: Uint8Array;
  #view: DataView;
  /** The end offset of each name. */
  readonly #ends: Uint32Array;
  readonly #runs: ClaimRuns;
  /** The run number of each claim. */
  readonly #runOf: Uint16Array;
  /** The positions, ordered by key number and then by position. Valid once the page is full. */
  readonly #byKey: Uint16Array;
  /** The date of each claim, or `UNDATED`. Allocated lazily, because most pages have no dates. */
  #dates: Float64Array | undefined;
  /** Claims that were overwritten with a different block, by position. No rule causes this. */
  readonly #rewritten = new Map<number, Claim>();
  #length = 0;
  #dropped = 0;

  /** Allocates slightly more capacity than the previous page, `before`, needed. */
  constructor(before: ClaimStorePage | undefined) {
    const bytes = before?.nameBytes ?? FIRST.bytes;
    const runs = before === undefined ? FIRST.runs : before.#runs.length;
    this.#bytes = new Uint8Array(allocateLongLived(Math.ceil(1.0625 * bytes) + CLAIM_BYTES_MAX));
    this.#view = new DataView(this.#bytes.buffer);
    this.#runs = new ClaimRuns(Math.min(2 * runs, PAGE_CLAIMS));
    // The arrays share one buffer, because allocations are slow.
    const numbers = allocateLongLived(PAGE_CLAIMS * (4 + 2 + 2));
    this.#ends = new Uint32Array(numbers, 0, PAGE_CLAIMS);
    this.#runOf = new Uint16Array(numbers, 4 * PAGE_CLAIMS, PAGE_CLAIMS);
    this.#byKey = new Uint16Array(numbers, (4 + 2) * PAGE_CLAIMS, PAGE_CLAIMS);
  }

  get length(): number {
    return this.#length;
  }

  /** The total length of the names, in bytes. */
  get nameBytes(): number {
    return this.#startOf(this.#length);
  }

  /** Whether the page was filled and all of its claims have been dropped. */
  get isFullyDropped(): boolean {
    return this.#dropped === PAGE_CLAIMS;
  }

  add(key: number, { name, claim }: ClaimRecorded): void {
    const at = this.#length++;
    this.#runOf[at] = this.#runs.add(at, key, claim);
    this.#ends[at] = this.#append(name, this.#startOf(at));
    if (claim.sinceMs !== undefined) this.#datesOfAll()[at] = claim.sinceMs;
    if (this.#length === PAGE_CLAIMS) this.#sortByKey();
  }

  /** Overwrites an existing claim. A journal may contain the same change twice. */
  write(at: number, claim: Claim): void {
    const isSameDate = (this.#dates?.[at] ?? UNDATED) === (claim.sinceMs ?? UNDATED);
    if (isSameDate && this.#runs.has(this.#runAt(at), at, claim)) this.#rewritten.delete(at);
    else this.#rewritten.set(at, claim);
  }

  drop(at: number): void {
    this.#runOf[at] = this.#runAt(at) + GONE;
    this.#dropped += 1;
  }

  isGone(at: number): boolean {
    return (this.#runOf[at] ?? 0) >= GONE;
  }

  keyNumber(at: number): number {
    return this.#runs.keyOf(this.#runAt(at));
  }

  /**
   * Yields the positions of one sequence's claims in ascending order, including dropped claims and
   * those that are added during the iteration.
   */
  *positionsOf(key: number): Iterable<number> {
    if (this.#length === PAGE_CLAIMS) {
      yield* this.#byKey.subarray(this.#countBelow(key), this.#countBelow(key + 1));
      return;
    }
    for (let at = 0; at < this.#length; at++) {
      if (this.keyNumber(at) === key) yield at;
    }
  }

  claim(at: number): Claim {
    const rewritten = this.#rewritten.get(at);
    if (rewritten !== undefined) return rewritten;
    const block = this.#runs.claim(this.#runAt(at), at);
    const sinceMs = this.#dates?.[at] ?? UNDATED;
    if (sinceMs === UNDATED) return block;
    return { first: block.first, count: block.count, atMs: block.atMs, sinceMs };
  }

  name(at: number): string {
    return decodeUtf8Strict(this.#bytes.subarray(this.#startOf(at), this.#ends[at])) ?? "";
  }

  copyName(at: number, bytes: DataView, to: number): number {
    const own = this.#view;
    const end = this.#ends[at] ?? 0;
    let from = this.#startOf(at);
    let next = to;
    for (; from + 4 <= end; from += 4, next += 4) bytes.setInt32(next, own.getInt32(from));
    for (; from < end; from++, next++) bytes.setUint8(next, own.getUint8(from));
    return next;
  }

  isAt(at: number, key: number, name: string): boolean {
    const from = this.#startOf(at);
    const length = (this.#ends[at] ?? 0) - from;
    if (this.isGone(at) || this.keyNumber(at) !== key || length < name.length) return false;
    if (length > name.length) return isEqual(this.#bytes.subarray(from, from + length), name);
    for (let index = 0; index < length; index++) {
      const unit = name.charCodeAt(index);
      // The byte length equals the string length, so a matching name must be ASCII.
      if (unit >= 0x80 || unit !== this.#bytes[from + index]) return false;
    }
    return true;
  }

  /** Packs each key number and position into one number, which sorts without a comparator. */
  #sortByKey(): void {
    for (let at = 0; at < PAGE_CLAIMS; at++) sortKeys[at] = this.keyNumber(at) * PAGE_CLAIMS + at;
    sortKeys.sort();
    for (let rank = 0; rank < PAGE_CLAIMS; rank++) {
      this.#byKey[rank] = (sortKeys[rank] ?? 0) & (PAGE_CLAIMS - 1);
    }
  }

  /** Returns the number of claims in a full page whose key number is less than `key`. */
  #countBelow(key: number): number {
    let low = 0;
    let high = PAGE_CLAIMS;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.keyNumber(this.#byKey[middle] ?? 0) < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #datesOfAll(): Float64Array {
    this.#dates ??= new Float64Array(allocateLongLived(8 * PAGE_CLAIMS)).fill(UNDATED);
    return this.#dates;
  }

  #runAt(at: number): number {
    return (this.#runOf[at] ?? 0) & (GONE - 1);
  }

  #startOf(at: number): number {
    return at === 0 ? 0 : (this.#ends[at - 1] ?? 0);
  }

  /** Returns the end offset of the name. */
  #append(name: string, from: number): number {
    this.#makeRoom(from + name.length);
    const end = putAscii(this.#bytes, from, name);
    return end < 0 ? this.#appendEncoded(encodeUtf8(name), from) : end;
  }

  #appendEncoded(bytes: Uint8Array, from: number): number {
    this.#makeRoom(from + bytes.length);
    this.#bytes.set(bytes, from);
    return from + bytes.length;
  }

  #makeRoom(end: number): void {
    if (end <= this.#bytes.length) return;
    const larger = new Uint8Array(allocateLongLived(2 * end));
    larger.set(this.#bytes);
    this.#bytes = larger;
    this.#view = new DataView(larger.buffer);
  }
}

function isEqual(bytes: Uint8Array, text: string): boolean {
  const others = encodeUtf8(text);
  return bytes.length === others.length && bytes.every((byte, at) => byte === others[at]);
}
