/** The memory of a `ClaimStore`: a column for each field of some thousand claims. */
import { decodeUtf8Strict, encodeUtf8 } from "../../base/bytes.ts";
import { lastingMemory } from "../../base/lasting-memory.ts";
import { putAscii } from "../../base/octets.ts";
import { type AllTaken, type ClaimRecorded, textOfAscii } from "./ascii-claims.ts";
import type { Claim } from "./claim-state.ts";
import { CLAIM_BYTES_MAX } from "./limits.ts";

/**
 * A page is kept until all of its claims are dropped. With many small ones, V8 would collect the
 * whole heap several times a second from some millions of claims on.
 */
export const PAGE_CLAIMS = 4_096;
/** In place of the sequence where a claim was dropped. */
const GONE = 0xffff_ffff;

/** Neighbours in the order in which they were recorded. */
export class Page {
  /** Their names as UTF-8, one after the other. */
  #octets: Uint8Array;
  #view: DataView;
  readonly #firsts: BigUint64Array;
  readonly #counts: Uint32Array;
  readonly #times: Float64Array;
  /** One more than `sinceMs`; 0 without it, so that the system need not provide this memory. */
  readonly #dates: Float64Array;
  /** Where the name of each ends. */
  readonly #ends: Uint32Array;
  /** The number of each one's sequence. */
  readonly #keys: Uint32Array;
  #length = 0;
  #dropped = 0;

  /** @param octets of names, for which it has room before it grows */
  constructor(octets: number) {
    this.#octets = new Uint8Array(lastingMemory(octets));
    this.#view = new DataView(this.#octets.buffer);
    const numbers = lastingMemory(PAGE_CLAIMS * (3 * 8 + 3 * 4)); // one, as each costs time
    this.#firsts = new BigUint64Array(numbers, 0, PAGE_CLAIMS);
    this.#times = new Float64Array(numbers, 8 * PAGE_CLAIMS, PAGE_CLAIMS);
    this.#dates = new Float64Array(numbers, 16 * PAGE_CLAIMS, PAGE_CLAIMS);
    this.#counts = new Uint32Array(numbers, 24 * PAGE_CLAIMS, PAGE_CLAIMS);
    this.#ends = new Uint32Array(numbers, 28 * PAGE_CLAIMS, PAGE_CLAIMS);
    this.#keys = new Uint32Array(numbers, 32 * PAGE_CLAIMS, PAGE_CLAIMS);
  }

  get length(): number {
    return this.#length;
  }

  /** Of its names. */
  get octets(): number {
    return this.#startOf(this.#length);
  }

  /** Whether no claim is there, and none will be. */
  get isOver(): boolean {
    return this.#dropped === PAGE_CLAIMS;
  }

  add(key: number, recorded: ClaimRecorded): void {
    const at = this.#length++;
    this.#keys[at] = key;
    this.#ends[at] = this.#append(recorded.name, this.#startOf(at));
    this.write(at, recorded.claim);
  }

  /** Adds as many as fit, after the first `skipped` ones. Returns how many. */
  addAll(key: number, { claims, granted, atMs }: AllTaken, skipped: number): number {
    const from = this.#length;
    const added = Math.min(claims.length - skipped, PAGE_CLAIMS - from);
    const { count } = granted;
    const step = BigInt(count);
    const firsts = this.#firsts;
    let end = this.octets;
    this.#length += added;
    firsts[from] = granted.first + step * BigInt(skipped);
    for (let at = from; at < from + added; at++) {
      this.#makeRoom(end + CLAIM_BYTES_MAX);
      end = claims.copyName(skipped + at - from, this.#view, end);
      this.#ends[at] = end;
      this.#keys[at] = key;
      this.#counts[at] = count;
      this.#times[at] = atMs;
      if (at > from) firsts[at] = (firsts[at - 1] as bigint) + step;
    }
    return added;
  }

  write(at: number, { first, count, atMs, sinceMs = -1 }: Claim): void {
    this.#firsts[at] = first;
    this.#counts[at] = count;
    this.#times[at] = atMs;
    this.#dates[at] = sinceMs + 1;
  }

  drop(at: number): void {
    this.#keys[at] = GONE;
    this.#dropped += 1;
  }

  isGone(at: number): boolean {
    return this.#keys[at] === GONE;
  }

  keyNumber(at: number): number {
    return this.#keys[at] ?? 0;
  }

  claim(at: number): Claim {
    const first = this.#firsts[at] ?? 0n;
    const count = this.#counts[at] ?? 0;
    const atMs = this.#times[at] ?? 0;
    const sinceMs = (this.#dates[at] ?? 0) - 1;
    return sinceMs < 0 ? { first, count, atMs } : { first, count, atMs, sinceMs };
  }

  name(at: number): string {
    const octets = this.#octets.subarray(this.#startOf(at), this.#ends[at]);
    return octets.some((octet) => octet >= 0x80)
      ? (decodeUtf8Strict(octets) ?? "")
      : textOfAscii(octets);
  }

  copyName(at: number, octets: DataView, to: number): number {
    const own = this.#view;
    const end = this.#ends[at] ?? 0;
    let from = this.#startOf(at);
    let next = to;
    for (; from + 4 <= end; from += 4, next += 4) octets.setInt32(next, own.getInt32(from));
    for (; from < end; from++, next++) octets.setUint8(next, own.getUint8(from));
    return next;
  }

  isAt(at: number, key: number, name: string): boolean {
    const from = this.#startOf(at);
    const length = (this.#ends[at] ?? 0) - from;
    if (this.#keys[at] !== key || length < name.length) return false;
    if (length > name.length) return isEqual(this.#octets.subarray(from, from + length), name);
    for (let index = 0; index < length; index++) {
      const unit = name.charCodeAt(index);
      // as many octets as characters: all of them are ASCII
      if (unit >= 0x80 || unit !== this.#octets[from + index]) return false;
    }
    return true;
  }

  #startOf(at: number): number {
    return at === 0 ? 0 : (this.#ends[at - 1] ?? 0);
  }

  /** Returns where the name ends. */
  #append(name: string, from: number): number {
    this.#makeRoom(from + name.length);
    const end = putAscii(this.#octets, from, name);
    return end < 0 ? this.#appendEncoded(encodeUtf8(name), from) : end;
  }

  #appendEncoded(octets: Uint8Array, from: number): number {
    this.#makeRoom(from + octets.length);
    this.#octets.set(octets, from);
    return from + octets.length;
  }

  #makeRoom(end: number): void {
    if (end <= this.#octets.length) return;
    const larger = new Uint8Array(lastingMemory(2 * end));
    larger.set(this.#octets);
    this.#octets = larger;
    this.#view = new DataView(larger.buffer);
  }
}

function isEqual(octets: Uint8Array, text: string): boolean {
  const others = encodeUtf8(text);
  return octets.length === others.length && octets.every((octet, at) => octet === others[at]);
}
