/** Validates the application's rows, and converts the values that database drivers return. */
import { inspect, types } from "node:util";
import { parseTime } from "../../lib/base/time.ts";
import { checkBlock, invalid } from "../arguments.ts";
import { resolveClaim } from "../sequences/options.ts";

/** The advice for a series whose rows disagree with the oracle. */
export const REPAIR = "repair the series: see docs/operations/numbered-rows.md#repair-a-series";

/**
 * The ID of a row. A number must be a safe integer. `7`, `7n` and `"7"` are the same ID, and have
 * the claim `"7"`.
 */
export type RowId = string | number | bigint;

/** Identifies a row and its sequence. */
export interface KeyedRow<Id extends RowId = RowId> {
  /** Unique among all rows that use the sequence, in every database, and never reused. */
  readonly id: Id;
  /** The key of the sequence, as stored in the row. It must never change. */
  readonly key: string;
}

/** A committed row that has no number yet. */
export interface PendingRow<Id extends RowId = RowId> extends KeyedRow<Id> {
  /**
   * When the row became pending, which is when it was inserted or ceased to be a draft: a `Date`,
   * an ISO 8601 or SQL timestamp (UTC unless it has an offset), or seconds or ms since the Unix
   * epoch. It is the `since` of the claim.
   */
  readonly createdAt: Date | string | number | bigint;
}

/** A row that a sweep could not number. It is still pending, so the next sweep tries it again. */
export interface RowFailure<Id extends RowId = RowId> {
  /** The row as `pending` returned it. */
  readonly row: PendingRow<Id>;
  /** The number that was granted for the row but not stored, if this sweep received one. */
  readonly number: bigint | undefined;
  /** An `OracleError`, or an error of the database. */
  readonly error: unknown;
}

export interface ValidRow<Id extends RowId> {
  readonly row: PendingRow<Id>;
  readonly claim: string;
  readonly sinceMs: number;
}

/** One result of `pending`. */
export interface Page<Id extends RowId> {
  /** By claim, in the order of the result. */
  readonly valid: ReadonlyMap<string, ValidRow<Id>>;
  readonly rejected: readonly RowFailure<Id>[];
  /** Whether there are no further pending rows. */
  readonly isLast: boolean;
}

/** As ms, this is a time in 1973. As seconds, it is in the year 5138. */
const SECONDS_BEFORE = 1e11;

/** @throws OracleError TSO_INVALID_ARGUMENT if `rows` is not an array. */
export function readPage<Id extends RowId>(
  rows: readonly PendingRow<Id>[],
  limit: number,
): Page<Id> {
  requireArray("pending", rows);
  const valid = new Map<string, ValidRow<Id>>();
  const rejected: RowFailure<Id>[] = [];
  const counts = new Map<string, number>();
  for (const row of rows) counts.set(nameOf(row), (counts.get(nameOf(row)) ?? 0) + 1);
  for (const row of rows) {
    try {
      const checked = checkPendingRow(row);
      if (counts.get(checked.claim) !== 1) throw sharedId("pending", row);
      valid.set(checked.claim, checked);
    } catch (error) {
      rejected.push({ row, number: undefined, error });
    }
  }
  return { valid, rejected, isLast: rows.length < limit };
}

export function requireArray(operation: string, rows: unknown): void {
  if (!Array.isArray(rows)) {
    throw invalid(`${operation} must return an array of rows, but returned ${show(rows)}`);
  }
}

/** @throws OracleError TSO_INVALID_ARGUMENT if a field is missing or invalid. */
export function checkPendingRow<Id extends RowId>(row: PendingRow<Id>): ValidRow<Id> {
  return { row, claim: checkKeyedRow(row), sinceMs: readCreatedAt(row) };
}

/**
 * Returns the row's claim.
 * @throws OracleError TSO_INVALID_ARGUMENT if the ID or the key is missing or invalid.
 */
export function checkKeyedRow(row: KeyedRow): string {
  const { claim } = resolveClaim({ claim: claimOf(row) });
  if (typeof row.key !== "string") throw invalidField(row, "key", "a string");
  checkBlock({ key: row.key, count: 1 });
  return claim;
}

/**
 * Also accepts IDs that cannot receive a number, because an audit must cover their rows.
 * @throws OracleError TSO_INVALID_ARGUMENT if the ID is missing.
 */
export function claimOf(row: { readonly id: RowId }): string {
  const claim = nameOf(row);
  if (claim === "") throw invalidField(row, "id", "a non-empty string, a safe integer or a bigint");
  return claim;
}

/** Returns the ID as a string, or an empty string if the row has no usable ID. */
export function nameOf(row: { readonly id: RowId } | undefined): string {
  const id = row?.id;
  // An unsafe integer may have been rounded to the ID of another row.
  const isUsable = typeof id === "string" || typeof id === "bigint" || Number.isSafeInteger(id);
  return isUsable ? String(id) : "";
}

/**
 * Returns `undefined` if the row has no number yet.
 * @throws OracleError TSO_INVALID_ARGUMENT if the field is missing or invalid.
 */
export function readNumber(row: { readonly number: unknown }): bigint | undefined {
  if (row.number === null) return undefined;
  const number = parseNumber(row.number);
  if (number === undefined) throw invalidField(row, "number", "a non-negative integer or null");
  return number;
}

/** Returns `undefined` unless the value is an exact, non-negative integer. */
export function parseNumber(value: unknown): bigint | undefined {
  const isExact = typeof value !== "number" || Number.isSafeInteger(value);
  return isExact && /^\d+$/.test(String(value)) ? BigInt(String(value)) : undefined;
}

function readCreatedAt(row: PendingRow): number {
  const ms = Math.floor(toMs(row.createdAt));
  if (Number.isSafeInteger(ms) && ms >= 0) return ms;
  throw invalidField(
    row,
    "createdAt",
    "a Date, an ISO 8601 or SQL timestamp, or seconds or ms since 1970",
  );
}

function toMs(value: unknown): number {
  if (types.isDate(value)) return value.getTime();
  if (!["string", "number", "bigint"].includes(typeof value)) return Number.NaN;
  const text = String(value);
  if (/^\d+(\.\d+)?$/.test(text)) {
    return Number(text) < SECONDS_BEFORE ? Number(text) * 1000 : Number(text);
  }
  const time = parseTime(text);
  return time.status === "instant" || time.status === "local" ? time.ms : Number.NaN;
}

/** The message has the names of the row's fields, but not their values, which may be private. */
function invalidField(row: unknown, field: string, expected: string): Error {
  if (typeof row !== "object" || row === null) {
    return invalid(`a row must be an object with the field ${field}, but is ${show(row)}`);
  }
  const fields = Object.keys(row).slice(0, 20).join(", ");
  return invalid(
    `the ${field} of a row is ${show(Reflect.get(row, field))}, but must be ${expected}; the row has the fields [${fields}]`,
  );
}

/** Such rows would share a claim, and therefore a number. */
export function sharedId(operation: string, { id }: KeyedRow): Error {
  return invalid(`${operation} returned more than one row with the id ${show(id)}`);
}

export function notStored(number: bigint): Error {
  return invalid(
    `store returned for number ${number}, but the row is still pending; check that store returns its promise, updates this row and commits, that no trigger or policy discards the update, and that rows are read from the primary`,
  );
}

export function show(value: unknown): string {
  return inspect(value, { depth: -1, maxStringLength: 60 });
}
