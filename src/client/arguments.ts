/**
 * Validates the arguments of sequence and lease calls before anything is sent. The bounds are the
 * highest that a server can be configured to allow, so a server may enforce lower ones.
 */
import { encodeUtf8, isBytes } from "../lib/base/encoding/bytes.ts";
import { U64_MAX } from "../lib/base/encoding/u64.ts";
import { OracleError } from "../lib/base/errors.ts";
import { toExactBigint } from "../lib/base/exact-bigint.ts";
import { integerArgument } from "../lib/base/options.ts";
import { DEFAULT_LIMITS, LIMIT_RANGES } from "../oracle/rules/limits.ts";
import { quoteKey } from "../oracle/rules/look-alikes.ts";

/** A sequence key and the number of values to allocate. */
export interface BlockRequest {
  readonly key: string;
  readonly count: number;
}

/** The servers' default limit on the length of a key, in bytes. */
const KEY_BYTES = DEFAULT_LIMITS.maxKeyBytes;

/** @throws OracleError TSO_INVALID_ARGUMENT if an argument is invalid or out of range. */
export function checkBlock({ key, count }: BlockRequest): void {
  checkKey(key);
  integerArgument("count", count, LIMIT_RANGES.maxCount);
}

/** @throws OracleError TSO_INVALID_ARGUMENT if the key's type, encoding or length is invalid. */
export function checkKey(key: string): void {
  if (typeof key !== "string") throw invalid(`key ${key} must be a string`);
  const max = LIMIT_RANGES.maxKeyBytes.through;
  // UTF-8 needs at least one byte per code unit, so a huge key is rejected without encoding it.
  const bytes = key.length > max ? key.length : encodeUtf8(key).length;
  if (bytes < 1 || bytes > max) {
    throw invalid(
      `key ${quoteTruncated(key)} is ${bytes} bytes long, but must be 1 to ${max} bytes; by default, servers accept at most ${KEY_BYTES}`,
    );
  }
  checkWellFormed("key", key);
}

/** @throws OracleError TSO_INVALID_ARGUMENT if an argument is invalid or out of range. */
export function checkBatch(requests: readonly BlockRequest[]): void {
  const max = LIMIT_RANGES.maxBatchKeys.through;
  if (requests.length < 1 || requests.length > max) {
    throw invalid(`the batch has ${requests.length} keys, but must have 1 to ${max}`);
  }
  const keys = new Set<string>();
  for (const request of requests) {
    checkBlock(request);
    if (keys.has(request.key)) {
      throw invalid(`key ${JSON.stringify(request.key)} appears more than once in the batch`);
    }
    keys.add(request.key);
  }
}

/**
 * Returns a lease holder's name as bytes. A string is encoded as UTF-8.
 * @throws OracleError TSO_INVALID_ARGUMENT if the type, encoding or length is invalid.
 */
export function encodeHolder(holder: string | Uint8Array): Uint8Array {
  if (typeof holder !== "string" && !isBytes(holder)) {
    throw invalid(`holder ${holder} must be a string or a Uint8Array`);
  }
  if (typeof holder === "string") checkWellFormed("holder", holder);
  const bytes = typeof holder === "string" ? encodeUtf8(holder) : holder;
  const max = LIMIT_RANGES.maxHolderBytes.through;
  if (bytes.length < 1 || bytes.length > max) {
    throw invalid(`holder is ${bytes.length} bytes long, but must be 1 to ${max} bytes`);
  }
  return bytes;
}

/**
 * Returns an identifier that an application may have read from a database or from JSON, as a bigint.
 * @throws OracleError TSO_INVALID_ARGUMENT if it is not an exact, unsigned 64-bit integer.
 */
export function storedU64Argument(name: string, value: bigint): bigint {
  // A blank string is a missing value, which the conversion would turn into 0.
  const isBlank = String(value).trim() === "";
  return u64Argument(name, isBlank ? value : toExactBigint(name, value));
}

/**
 * Returns `value`, and converts nothing. A sequence's first value is often computed, and
 * `row.highest + 1n` appends a digit if the row has a string.
 * @throws OracleError TSO_INVALID_ARGUMENT if it is not an unsigned 64-bit bigint.
 */
export function u64Argument(name: string, value: bigint): bigint {
  if (typeof value !== "bigint" || value < 0n || value > U64_MAX) {
    const hint = Number.isSafeInteger(value) && value >= 0 ? `: write ${value}n` : "";
    const shown = typeof value === "string" ? quoteTruncated(value) : value;
    throw invalid(`${name} ${shown} must be a bigint from 0 to 2^64-1${hint}`);
  }
  return value;
}

/** Formats a block request for an error message. */
export function formatBlock({ key, count }: BlockRequest): string {
  return `${count} of ${formatKey(key)}`;
}

/** Formats a key, truncated to 40 characters, and its size for an error message. */
export function formatKey(key: string): string {
  return `${quoteTruncated(key)} (${formatKeySize(key)})`;
}

/**
 * Formats the size of a key for an error message, with the default limit if the key exceeds it. The
 * server's status does not explain why a key was rejected.
 */
export function formatKeySize(key: string): string {
  const size = `${encodeUtf8(key).length} bytes`;
  return isLong(key) ? `${size}; the default limit is ${KEY_BYTES}` : size;
}

function isLong(key: string): boolean {
  return encodeUtf8(key).length > KEY_BYTES;
}

/** Formats up to three blocks of a batch, starting with those whose keys may be too long. */
export function formatBatch(requests: readonly BlockRequest[]): string {
  const ordered = requests.toSorted((a, b) => Number(isLong(b.key)) - Number(isLong(a.key)));
  const first = ordered.slice(0, 3).map(formatBlock).join(", ");
  return `${requests.length} keys: ${first}${requests.length > 3 ? ", ..." : ""}`;
}

/** Rejects lone surrogates. They all encode to the same bytes, so distinct keys would collide. */
export function checkWellFormed(name: string, text: string): void {
  if (!text.isWellFormed()) {
    throw invalid(
      `${name} ${quoteTruncated(text)} has a lone surrogate, which UTF-8 cannot encode`,
    );
  }
}

export function quoteTruncated(text: string): string {
  return quoteKey(text.slice(0, 40));
}

export function invalid(detail: string): OracleError {
  return new OracleError("TSO_INVALID_ARGUMENT", detail);
}
