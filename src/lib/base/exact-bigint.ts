import { OracleError } from "./errors.ts";

/**
 * Converts a string or a number that was passed where a bigint is declared. Database rows and parsed
 * JSON are untyped, so the compiler accepts them, but adding `1n` to a string appends a digit. Any
 * other value is returned unchanged, and the caller checks the range.
 * @throws OracleError TSO_INVALID_ARGUMENT if the string or number is not an exact integer.
 */
export function toExactBigint(name: string, value: bigint | number | string): bigint {
  if (typeof value !== "number" && typeof value !== "string") return value;
  // Rounding gives another valid value, which no later check could detect.
  if (typeof value === "number" && !Number.isSafeInteger(value)) {
    throw new OracleError(
      "TSO_INVALID_ARGUMENT",
      `${name} ${value} is a number that may have lost digits, because only integers up to 2^53-1 are exact. Keep it as a bigint or a string, also in JSON`,
    );
  }
  try {
    return BigInt(value);
  } catch {
    throw new OracleError(
      "TSO_INVALID_ARGUMENT",
      `${name} ${JSON.stringify(String(value).slice(0, 40))} must be a bigint or a string of decimal digits`,
    );
  }
}
