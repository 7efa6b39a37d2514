/** Requests for blocks of sequences, and their outcomes. */
import type { Refusal } from "./refusal.ts";

/** The blocks of one caller, which are granted atomically. */
export type SequenceGroup = readonly BlockRequest[];

/** A request for `count` consecutive values of the sequence `key`. */
export interface BlockRequest {
  readonly key: string;
  readonly count: number;
}

export type GroupOutcome =
  /** The first value of each block, in the order of the group. */
  | { readonly type: "granted"; readonly starts: readonly bigint[] }
  | { readonly type: "refused"; readonly refusal: Refusal };
