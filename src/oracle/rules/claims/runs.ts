/**
 * The blocks of a page of claims. Consecutive claims with the same sequence, count and clock, each
 * with the values after those of the one before, form a run, which is stored once.
 */
import { lastingMemory } from "../../../base/collections/lasting-memory.ts";
import { viewOf } from "../../../base/encoding/octets.ts";
import type { Claim } from "./claim.ts";

type Block = Omit<Claim, "sinceMs">;

/** Where the fields of a run are. `base`: the first value that place 0 would have, modulo 2^64. */
const FIELD = { base: 0, atMs: 8, count: 16, key: 20 };
const RUN_OCTETS = 24;

/** `at` is the place of a claim in its page; `key` is the number of its sequence. */
export class ClaimRuns {
  #view: DataView;
  #length = 0;

  /** @param expected how many it has room for before it grows, 1 or more */
  constructor(expected: number) {
    this.#view = new DataView(lastingMemory(expected * RUN_OCTETS));
  }

  get length(): number {
    return this.#length;
  }

  /** The run of a new claim: the last one if the claim continues that, or else a new one. */
  add(at: number, key: number, claim: Block): number {
    const last = this.#length - 1;
    if (last >= 0 && this.keyOf(last) === key && this.has(last, at, claim)) return last;
    const from = this.#length * RUN_OCTETS;
    if (from === this.#view.byteLength) this.#grow();
    const view = this.#view;
    view.setBigUint64(from + FIELD.base, baseOf(at, claim), true);
    view.setFloat64(from + FIELD.atMs, claim.atMs, true);
    view.setUint32(from + FIELD.count, claim.count, true);
    view.setUint32(from + FIELD.key, key, true);
    return this.#length++;
  }

  keyOf(run: number): number {
    return this.#view.getUint32(run * RUN_OCTETS + FIELD.key, true);
  }

  claim(run: number, at: number): Block {
    const [view, from] = [this.#view, run * RUN_OCTETS];
    const count = view.getUint32(from + FIELD.count, true);
    const base = view.getBigUint64(from + FIELD.base, true);
    const first = BigInt.asUintN(64, base + BigInt(at * count));
    const atMs = view.getFloat64(from + FIELD.atMs, true);
    return { first, count, atMs };
  }

  /** Whether `claim` is what the run has at this place. */
  has(run: number, at: number, claim: Block): boolean {
    const [view, from] = [this.#view, run * RUN_OCTETS];
    return (
      view.getFloat64(from + FIELD.atMs, true) === claim.atMs &&
      view.getUint32(from + FIELD.count, true) === claim.count &&
      view.getBigUint64(from + FIELD.base, true) === baseOf(at, claim)
    );
  }

  #grow(): void {
    const larger = new Uint8Array(lastingMemory(2 * this.#view.byteLength));
    larger.set(new Uint8Array(this.#view.buffer));
    this.#view = viewOf(larger);
  }
}

function baseOf(at: number, { first, count }: Block): bigint {
  return BigInt.asUintN(64, first - BigInt(at * count));
}
