/** Divides a range into pages. A token is the position of a page's last row, with a checksum. */
import { inspect } from "node:util";
import { crc32 } from "node:zlib";
import { OracleError } from "../../lib/base/errors.ts";
import { integerArgument } from "../../lib/base/options.ts";
import { FAILURE_WORDS } from "../../lib/base/protocol-wording.ts";
import { encodeValue } from "../encoding/values.ts";
import { compareKeys, decodePosition, type Key, type Position } from "./keys.ts";
import { type Bounds, type GivenRange, scanRows } from "./ranges.ts";
import type { Rows } from "./rows.ts";

/** The options that `page` takes in addition to a range. */
export interface PageOptions {
  /**
   * The `next` of the previous page, which must have had the same `prefix` and `reverse`. Without
   * it, you get the first page.
   */
  readonly token?: string | null | undefined;
  /** The maximum number of rows, at least 1. @defaultValue 100 */
  readonly limit?: number | undefined;
}

/** Consecutive rows of a table or an index. */
export interface Page<K extends Key, Row> {
  /** The keys and rows of this page, in order. */
  readonly entries: [K, Row][];
  /**
   * The token of the next page, or undefined if no row follows. It needs no escaping in a URL.
   *
   * It works on every node, does not expire, survives the deletion of its row, and cannot select
   * rows outside the range. It is not encrypted, and contains the key and the indexed values of the
   * page's last row.
   */
  readonly next: string | undefined;
}

interface Source {
  /** Names the table or the index in messages. */
  readonly subject: string;
  /** The stored name of the table, or the ID of the index. */
  readonly id: string;
  readonly rows: Rows;
  resolve(range: GivenRange): Bounds;
}

const TOKEN_START = "tsopage1_";
const CHECKSUM_BYTES = 4;
const LIMIT_DEFAULT = 100;

/** @throws OracleError TSO_INVALID_ARGUMENT */
export function readPage(
  { subject, id, rows, resolve }: Source,
  options: GivenRange & PageOptions,
): { readonly pairs: [Position, string][]; readonly next: string | undefined } {
  checkOptions(subject, options);
  const { token, ...range } = options;
  const through = Number.MAX_SAFE_INTEGER;
  const limit = integerArgument("limit", range.limit ?? LIMIT_DEFAULT, { from: 1, through });
  // The copy would hide that `options` is a promise or a map.
  let bounds = resolve("token" in options ? range : options);
  const seed = crc32(`${id} ${bounds.isReversed} ${bounds.prefix ?? ""}`);
  if (token !== undefined && token !== null) {
    bounds = continueAfter(bounds, decodeToken(subject, token, seed));
  }
  const pairs = [...scanRows(rows, { ...bounds, limit: limit + 1 })];
  const hasMore = pairs.splice(limit).length > 0;
  const last = pairs.at(-1);
  return { pairs, next: hasMore && last ? encodeToken(last[0], seed) : undefined };
}

/** Rejects a token that was passed as a bound, where it would be mistaken for a string key. */
function checkOptions(subject: string, options: GivenRange): void {
  const isToken = (bound: unknown) => typeof bound === "string" && bound.startsWith(TOKEN_START);
  const isObject = typeof options === "object" && options !== null;
  if (isObject && ![options.from, options.after, options.before].some(isToken)) return;
  throw new OracleError(
    "TSO_INVALID_ARGUMENT",
    `page() of ${subject} takes a range with the option token, as in page({ token: previous.next })`,
  );
}

/**
 * Returns the bounds of the next page. They only narrow the range, so a forged token cannot reach
 * other rows.
 */
function continueAfter(bounds: Bounds, last: Position): Bounds {
  const { low, high, isReversed } = bounds;
  if (isReversed) {
    return high !== undefined && compareKeys(last, high) > 0 ? bounds : { ...bounds, high: last };
  }
  if (low !== undefined && compareKeys(last, low) < 0) return bounds;
  return { ...bounds, low: last, after: last };
}

function encodeToken(position: Position, seed: number): string {
  const encoded = encodeValue("a page token", position);
  const checksum = Buffer.alloc(CHECKSUM_BYTES);
  checksum.writeUInt32BE(crc32(encoded, seed));
  return TOKEN_START + Buffer.concat([checksum, encoded]).toString("base64url");
}

function decodeToken(subject: string, token: string, seed: number): Position {
  try {
    const bytes = Buffer.from(String(token).slice(TOKEN_START.length), "base64url");
    const position = decodePosition(subject, bytes.subarray(CHECKSUM_BYTES));
    if (encodeToken(position, seed) === token) return position;
  } catch (error) {
    if (!(error instanceof OracleError)) throw error;
  }
  throw new OracleError(
    "TSO_INVALID_ARGUMENT",
    `the token ${inspect(token).slice(0, 100)} ${FAILURE_WORDS.damagedToken} is not from a page of ${subject} with the same prefix and reverse`,
  );
}
