import { U64_MAX } from "./encoding/u64.ts";
import { toExactBigint } from "./exact-bigint.ts";
import type { Brand } from "./ids.ts";
import { invariant } from "./invariant.ts";

/**
 * The fencing number of a leadership: an unsigned 128-bit integer that increases with every new
 * leadership. On the wire it is sent as two 64-bit halves. Never truncate it to 64 bits, because
 * two epochs may differ only in the upper half.
 * @category Extension points
 */
export type Epoch = Brand<bigint, "Epoch">;

/** An epoch that is lower than that of any leadership. */
export const EPOCH_ZERO = 0n as Epoch;

/**
 * Converts an integer from 0 to 2^128-1 to an epoch. An untyped string or number is converted if it
 * is exact.
 * @throws OracleError TSO_INVALID_ARGUMENT for a number that may have lost digits
 * @throws InvariantViolation outside this range
 * @category Extension points
 */
export function epoch(value: bigint): Epoch {
  const exact = toExactBigint("epoch", value);
  invariant(
    exact >= 0n && exact <= (U64_MAX << 64n) + U64_MAX,
    "an epoch is an unsigned integer of 128 bits",
    { value },
  );
  return exact as Epoch;
}

/**
 * Joins the upper and the lower 64 bits of an epoch.
 * @throws OracleError TSO_INVALID_ARGUMENT for a number that may have lost digits
 * @throws InvariantViolation if a half does not fit into 64 bits
 */
export function epochFromParts(upper: bigint, lower: bigint): Epoch {
  const hi = toExactBigint("the epoch's upper half", upper);
  const lo = toExactBigint("the epoch's lower half", lower);
  invariant(hi >= 0n && hi <= U64_MAX, "the upper half of an epoch has 64 bits", { hi });
  invariant(lo >= 0n && lo <= U64_MAX, "the lower half of an epoch has 64 bits", { lo });
  return ((hi << 64n) | lo) as Epoch;
}

/** The upper and the lower 64 bits of an epoch. */
export function epochParts(value: Epoch): { readonly hi: bigint; readonly lo: bigint } {
  const exact = toExactBigint("epoch", value);
  return { hi: exact >> 64n, lo: exact & U64_MAX };
}

/** An upper bound on the number of leaderships in the lifetime of a cluster or server. */
export const LEADERSHIPS_MAX = 1_000_000;

/** A time in the year 2223. It leaves room for later leaderships below 2^53, the maximum round. */
const MICROSECONDS_MAX = 8e15;

/**
 * Returns the number of the first leadership after a restore or recovery. Clients remember epochs
 * that the restored state does not contain, including those from an earlier restore of the same
 * state. The wall clock in microseconds exceeds all of them, because it advances faster than
 * leaders change.
 * @param highest The highest number in the state, which is used if the clock is behind.
 * @param nowMs The wall-clock time, in ms since 1970.
 */
export function leadershipAfterLoss(highest: number, nowMs: number): number {
  return Math.max(highest + LEADERSHIPS_MAX, Math.min(nowMs * 1_000, MICROSECONDS_MAX));
}
