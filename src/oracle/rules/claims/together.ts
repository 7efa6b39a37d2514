/**
 * Claims that came together, each for as many values of one sequence. They stay in the octets in
 * which they came, in columns: a call may have a thousand, and an object or a text for each would
 * take longer than all else that is done with it.
 */
import { viewOf } from "../../../base/encoding/octets.ts";
import { copyUtf8, textOfUtf8 } from "../../../base/encoding/utf8.ts";
import type { SequenceGroup } from "../blocks.ts";
import type { ClaimAnswer, ClaimBlocksCommand, ClaimRequest } from "./commands.ts";
import { UNDATED } from "./dates.ts";
import { Names } from "./names.ts";
import type { ClaimChange } from "./state.ts";

export type ClaimRecorded = Extract<ClaimChange, { readonly type: "claim" }>;

export class ClaimsTogether {
  /** The one block that each of them asks for. */
  readonly blocks: SequenceGroup;
  /** `sinceMs` of each, up to `DATE_MAX`, or `UNDATED`. Absent where none has one. */
  readonly dates: readonly number[] | undefined;
  readonly #octets: DataView;
  readonly #names: Names;

  /** @param octets must not change any more */
  constructor(blocks: SequenceGroup, octets: Uint8Array, names: Names, dates?: readonly number[]) {
    this.blocks = blocks;
    this.dates = dates;
    this.#octets = viewOf(octets);
    this.#names = names;
  }

  /** Those of several calls; `undefined` where they ask for different blocks. */
  static joined(calls: readonly ClaimsTogether[]): ClaimsTogether | undefined {
    const [first] = calls;
    if (first === undefined || calls.length === 1) return first;
    const [wanted] = first.blocks;
    const octets = new Uint8Array(calls.reduce((sum, call) => sum + call.octets, 0));
    const names = new Names(0);
    let at = 0;
    for (const call of calls) {
      const [block] = call.blocks;
      if (block?.key !== wanted?.key || block?.count !== wanted?.count) return undefined;
      const { buffer, byteOffset, byteLength } = call.#octets;
      octets.set(new Uint8Array(buffer, byteOffset, byteLength), at);
      names.append(call.#names, at);
      at += byteLength;
    }
    if (calls.every(({ dates }) => dates === undefined))
      return new ClaimsTogether(first.blocks, octets, names);
    const dates: number[] = [];
    for (const call of calls)
      for (let index = 0; index < call.length; index++) dates.push(call.dates?.[index] ?? UNDATED);
    return new ClaimsTogether(first.blocks, octets, names, dates);
  }

  get length(): number {
    return this.hashes.length;
  }

  /** Of their names. */
  get hashes(): readonly number[] {
    return this.#names.hashes;
  }

  get areAscii(): boolean {
    return this.#names.areAscii;
  }

  /** Of the octets in which they came. */
  get octets(): number {
    return this.#octets.byteLength;
  }

  name(index: number): string {
    const { buffer, byteOffset } = this.#octets;
    const from = byteOffset + (this.#names.from[index] ?? 0);
    return textOfUtf8(new Uint8Array(buffer, from, this.lengthOf(index)));
  }

  sinceMs(index: number): number | undefined {
    const date = this.dates?.[index];
    return date === UNDATED ? undefined : date;
  }

  lengthOf(index: number): number {
    return (this.#names.end[index] ?? 0) - (this.#names.from[index] ?? 0);
  }

  /** Writes a name to `octets`, without its first `skipped` ones. Returns where it ends. */
  copyName(index: number, octets: DataView, to: number, skipped = 0): number {
    const from = (this.#names.from[index] ?? 0) + skipped;
    return copyUtf8(this.#octets, from, (this.#names.end[index] ?? 0) - from, octets, to);
  }

  /** With how many octets two names begin alike. */
  sharedOctets(one: number, other: number): number {
    const octets = this.#octets;
    const a = this.#names.from[one] ?? 0;
    const b = this.#names.from[other] ?? 0;
    const most = Math.min(this.lengthOf(one), this.lengthOf(other));
    let at = 0;
    // as in `copyUtf8`; and no UTF-8 is -0, which ends in 0x00, 0x80
    while (at + 8 <= most && octets.getFloat64(a + at, true) === octets.getFloat64(b + at, true))
      at += 8;
    while (at < most && octets.getUint8(a + at) === octets.getUint8(b + at)) at += 1;
    return at;
  }

  apart(): readonly ClaimRequest[] {
    const { blocks } = this;
    return this.hashes.map((_, index) => ({
      type: "claim",
      blocks,
      name: this.name(index),
      ...dateOf(this.sinceMs(index)),
    }));
  }
}

/** The requests of one call. */
export type Asked = readonly ClaimRequest[] | ClaimsTogether;

export function eachOf(asked: Asked): readonly ClaimRequest[] {
  return asked instanceof ClaimsTogether ? asked.apart() : asked;
}

/** The command for such requests. */
export class TogetherCommand implements ClaimBlocksCommand {
  readonly type = "claim-blocks";
  readonly epoch: ClaimBlocksCommand["epoch"];
  readonly now: ClaimBlocksCommand["now"];
  readonly claims: ClaimsTogether;
  declare readonly requests: readonly ClaimRequest[];

  constructor(claims: ClaimsTogether, { epoch, now }: Pick<ClaimBlocksCommand, "epoch" | "now">) {
    this.claims = claims;
    this.epoch = epoch;
    this.now = now;
    Object.defineProperty(this, "requests", REQUESTS);
  }

  /** The same command with an object for each request. */
  apart(): ClaimBlocksCommand {
    return { type: this.type, epoch: this.epoch, now: this.now, requests: this.requests };
  }
}

/** Its outcome where all were granted: each got the values after those of the one before. */
export class AllGranted {
  readonly type = "claimed";
  readonly first: bigint;
  /** Values of each. */
  readonly count: number;
  readonly length: number;
  declare readonly answers: readonly ClaimAnswer[];

  constructor(first: bigint, count: number, length: number) {
    this.first = first;
    this.count = count;
    this.length = length;
    Object.defineProperty(this, "answers", ANSWERS);
  }
}

/** The change that records them. */
export class AllTaken {
  readonly type = "claims";
  readonly key: string;
  readonly claims: ClaimsTogether;
  readonly granted: AllGranted;
  readonly atMs: number;

  constructor(key: string, claims: ClaimsTogether, granted: AllGranted, atMs: number) {
    this.key = key;
    this.claims = claims;
    this.granted = granted;
    this.atMs = atMs;
  }

  /** One change for each claim, which can be copied and kept. */
  apart(): readonly ClaimRecorded[] {
    const { key, claims, granted, atMs } = this;
    const { first, count } = granted;
    return claims.hashes.map((_, index) => ({
      type: "claim",
      key,
      name: claims.name(index),
      claim: {
        first: first + BigInt(index * count),
        count,
        atMs,
        ...dateOf(claims.sinceMs(index)),
      },
    }));
  }
}

/**
 * Properties of the objects themselves: a driver of somebody else's may copy these. The functions
 * are the same for all, or V8 would treat each object as one of another class.
 */
const REQUESTS = {
  enumerable: true,
  get(this: TogetherCommand): readonly ClaimRequest[] {
    return this.claims.apart();
  },
};
const ANSWERS = {
  enumerable: true,
  get(this: AllGranted): readonly ClaimAnswer[] {
    return Array.from({ length: this.length }, (_, index) => ({
      type: "granted",
      starts: [this.first + BigInt(index * this.count)],
      isRepeated: false,
    }));
  },
};

function dateOf(sinceMs: number | undefined): { readonly sinceMs: number } | undefined {
  return sinceMs === undefined ? undefined : { sinceMs };
}
