/**
 * Checks of the arguments of sequences and leases, before anything is sent. The bounds are the
 * highest that any server can be configured to allow; a server may refuse less than that.
 */
import { encodeUtf8 } from "../base/encoding/bytes.ts";
import { U64_MAX } from "../base/encoding/u64.ts";
import { OracleError } from "../base/errors.ts";
import { integerArgument } from "../base/options.ts";
import { DEFAULT_LIMITS, LIMIT_RANGES } from "../oracle/rules/limits.ts";

/** A sequence, and how many of its values are wanted. */
export interface BlockRequest {
  readonly key: string;
  readonly count: number;
}

/** Bytes of a key that a server accepts unless it was given another limit. */
const KEY_BYTES = DEFAULT_LIMITS.maxKeyBytes;

/** @throws OracleError TSO_INVALID_ARGUMENT, naming the argument and its range. */
export function checkBlock({ key, count }: BlockRequest): void {
  if (typeof key !== "string") throw invalid(`key ${key} must be a string`);
  const max = LIMIT_RANGES.maxKeyBytes.through;
  // UTF-8 has at least one byte for each code unit: a huge key need not be encoded to be refused
  const bytes = key.length > max ? key.length : encodeUtf8(key).length;
  if (bytes < 1 || bytes > max)
    throw invalid(
      `key ${shown(key)} of ${bytes} bytes must have 1 to ${max}, and by default servers accept ${KEY_BYTES}`,
    );
  checkWellFormed("key", key);
  integerArgument("count", count, LIMIT_RANGES.maxCount);
}

/** @throws OracleError TSO_INVALID_ARGUMENT, naming the argument and its range. */
export function checkBatch(requests: readonly BlockRequest[]): void {
  const max = LIMIT_RANGES.maxBatchKeys.through;
  if (requests.length < 1 || requests.length > max)
    throw invalid(`a batch of ${requests.length} keys must have 1 to ${max}`);
  const keys = new Set<string>();
  for (const request of requests) {
    checkBlock(request);
    if (keys.has(request.key))
      throw invalid(`key ${JSON.stringify(request.key)} is in the batch twice`);
    keys.add(request.key);
  }
}

/**
 * The bytes of a lease holder's name; a string is encoded as UTF-8.
 * @throws OracleError TSO_INVALID_ARGUMENT, naming what is wrong with it.
 */
export function holderBytes(holder: string | Uint8Array): Uint8Array {
  if (typeof holder !== "string" && !(holder instanceof Uint8Array))
    throw invalid(`holder ${holder} must be a string or a Uint8Array`);
  if (typeof holder === "string") checkWellFormed("holder", holder);
  const bytes = typeof holder === "string" ? encodeUtf8(holder) : holder;
  const max = LIMIT_RANGES.maxHolderBytes.through;
  if (bytes.length < 1 || bytes.length > max)
    throw invalid(`holder of ${bytes.length} bytes must have 1 to ${max}`);
  return bytes;
}

/** Returns `value`. @throws OracleError TSO_INVALID_ARGUMENT where it does not fit 64 bits. */
export function u64Argument(name: string, value: bigint): bigint {
  if (typeof value !== "bigint" || value < 0n || value > U64_MAX)
    throw invalid(`${name} ${value} must be a bigint from 0 to 2^64-1`);
  return value;
}

/** For error messages: how many values of which key, which is cut after 40 characters. */
export function shownBlock({ key, count }: BlockRequest): string {
  return `${count} of ${shown(key)} (${keySize(key)})`;
}

/**
 * For error messages: the bytes of a key, and the limit if it may be too long. A server that
 * refuses a key does not say why.
 */
export function keySize(key: string): string {
  const size = `${encodeUtf8(key).length} bytes`;
  return isLong(key) ? `${size}; the limit is ${KEY_BYTES}, unless the server has another` : size;
}

function isLong(key: string): boolean {
  return encodeUtf8(key).length > KEY_BYTES;
}

/** As `shownBlock`, for a batch: three of its blocks, first those whose keys may be too long. */
export function shownBatch(requests: readonly BlockRequest[]): string {
  const ordered = requests.toSorted((a, b) => Number(isLong(b.key)) - Number(isLong(a.key)));
  const first = ordered.slice(0, 3).map(shownBlock).join(", ");
  return `${requests.length} keys: ${first}${requests.length > 3 ? ", ..." : ""}`;
}

/** Different lone surrogates have the same encoding, so two keys would become one. */
export function checkWellFormed(name: string, text: string): void {
  if (!text.isWellFormed())
    throw invalid(`${name} ${shown(text)} has a lone surrogate, which UTF-8 cannot encode`);
}

function shown(text: string): string {
  return JSON.stringify(text.slice(0, 40));
}

export function invalid(detail: string): OracleError {
  return new OracleError("TSO_INVALID_ARGUMENT", detail);
}
