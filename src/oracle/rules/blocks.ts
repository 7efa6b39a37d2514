/** Requests for blocks of sequences, and their outcomes. */
import { InvariantViolation } from "../../lib/base/invariant.ts";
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

/**
 * Returns the first value of a granted block. A default for a missing value would be issued as a
 * number, so there is none. Check the length of a reply from another process before calling this.
 */
export function blockStart(starts: readonly bigint[], index: number): bigint {
  const start = starts[index];
  if (start === undefined) {
    throw new InvariantViolation("every granted block has a start", { index, starts });
  }
  return start;
}
