import { U64_MAX } from "../../lib/base/encoding/u64.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { toExactBigint } from "../../lib/base/exact-bigint.ts";
import type { Brand } from "../../lib/base/ids.ts";
import { integerArgument } from "../../lib/base/options.ts";

/**
 * A packed timestamp, `physical_ms << 18 | logical`: unsigned 64 bits in a bigint. Compare with
 * `<`.
 */
export type Timestamp = Brand<bigint, "Timestamp">;

const LOGICAL_BITS = 18n;

/** The largest physical part, 2^46-1 milliseconds since 1970: the year 4199. */
export const PHYSICAL_MS_MAX = 2 ** 46 - 1;

/** The largest logical part, 2^18-1. */
export const LOGICAL_MAX = 2 ** 18 - 1;

/** The largest number of timestamps in one grant: a grant never spans two milliseconds. */
export const GRANT_COUNT_MAX = LOGICAL_MAX + 1;

/** @throws OracleError TSO_INVALID_ARGUMENT if a part is not an integer in its range. */
export function packTimestamp(parts: {
  readonly physicalMs: number;
  readonly logical: number;
}): Timestamp {
  integerArgument("physicalMs", parts.physicalMs, { from: 0, through: PHYSICAL_MS_MAX });
  integerArgument("logical", parts.logical, { from: 0, through: LOGICAL_MAX });
  return ((BigInt(parts.physicalMs) << LOGICAL_BITS) | BigInt(parts.logical)) as Timestamp;
}

/**
 * Converts a bigint to a `Timestamp`. An untyped string or number is converted if it is exact.
 * @throws OracleError TSO_INVALID_ARGUMENT if `value` does not fit in 64 bits, or is a number that
 * may have lost digits.
 */
export function timestamp(value: bigint): Timestamp {
  const exact = toExactBigint("timestamp", value);
  const fits = exact >= 0n && exact <= U64_MAX;
  if (!fits) {
    throw new OracleError("TSO_INVALID_ARGUMENT", `timestamp ${value} must be from 0 to 2^64-1`);
  }
  return exact as Timestamp;
}

/** Returns the physical part, in ms since 1970. */
export function physicalMsOf(value: Timestamp): number {
  return Number(toExactBigint("timestamp", value) >> LOGICAL_BITS);
}

export function logicalOf(value: Timestamp): number {
  return Number(toExactBigint("timestamp", value) & BigInt(LOGICAL_MAX));
}
