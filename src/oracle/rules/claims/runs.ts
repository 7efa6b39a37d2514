/**
 * The blocks of a page of claims, run-length encoded. Consecutive claims form a run if they have
 * the same sequence, count and clock, and their blocks are contiguous. Each run is stored once.
 */
import { allocateLongLived } from "../../../lib/base/collections/long-lived-memory.ts";
import { viewOf } from "../../../lib/base/encoding/byte-arrays.ts";
import type { Claim } from "./claim.ts";

type Block = Omit<Claim, "sinceMs">;

/**
 * The byte offsets of a run's fields. `base` is the first value that a claim at position 0 would
 * have, modulo 2^64.
 */
const FIELD = { base: 0, atMs: 8, count: 16, key: 20 };
const RUN_BYTES = 24;

/** In all methods, `at` is a claim's position in its page and `key` is its sequence's number. */
export class ClaimRuns {
  #view: DataView;
  #length = 0;

  /** @param expected The initial capacity in runs, at least 1. */
  constructor(expected: number) {
    this.#view = new DataView(allocateLongLived(expected * RUN_BYTES));
  }

  get length(): number {
    return this.#length;
  }

  /**
   * Adds a claim to the last run if it continues that run, or else to a new run. Returns the run.
   */
  add(at: number, key: number, claim: Block): number {
    const last = this.#length - 1;
    if (last >= 0 && this.keyOf(last) === key && this.has(last, at, claim)) return last;
    const from = this.#length * RUN_BYTES;
    if (from === this.#view.byteLength) this.#grow();
    const view = this.#view;
    view.setBigUint64(from + FIELD.base, baseOf(at, claim), true);
    view.setFloat64(from + FIELD.atMs, claim.atMs, true);
    view.setUint32(from + FIELD.count, claim.count, true);
    view.setUint32(from + FIELD.key, key, true);
    return this.#length++;
  }

  keyOf(run: number): number {
    return this.#view.getUint32(run * RUN_BYTES + FIELD.key, true);
  }

  claim(run: number, at: number): Block {
    const view = this.#view;
    const from = run * RUN_BYTES;
    const count = view.getUint32(from + FIELD.count, true);
    const base = view.getBigUint64(from + FIELD.base, true);
    const first = BigInt.asUintN(64, base + BigInt(at * count));
    const atMs = view.getFloat64(from + FIELD.atMs, true);
    return { first, count, atMs };
  }

  /** Whether the run yields `claim` at position `at`. */
  has(run: number, at: number, claim: Block): boolean {
    const view = this.#view;
    const from = run * RUN_BYTES;
    return (
      view.getFloat64(from + FIELD.atMs, true) === claim.atMs &&
      view.getUint32(from + FIELD.count, true) === claim.count &&
      view.getBigUint64(from + FIELD.base, true) === baseOf(at, claim)
    );
  }

  #grow(): void {
    const larger = new Uint8Array(allocateLongLived(2 * this.#view.byteLength));
    larger.set(new Uint8Array(this.#view.buffer));
    this.#view = viewOf(larger);
  }
}

function baseOf(at: number, { first, count }: Block): bigint {
  return BigInt.asUintN(64, first - BigInt(at * count));
}
