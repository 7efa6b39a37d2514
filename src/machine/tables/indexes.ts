/**
 * Maintains indexes. An entry is the values of the fields, followed by the row's key. Every replica
 * derives the entries from the writes, and only the leader checks them.
 */
import { inspect, types } from "node:util";
import { OracleError } from "../../lib/base/errors.ts";
import { FAILURE_WORDS } from "../../lib/base/protocol-wording.ts";
import { decodeValue } from "../encoding/values.ts";
import type { IndexSpec, StoredIndex } from "./catalog.ts";
import {
  compareKeys,
  decodeKey,
  type Key,
  type KeyPart,
  type Position,
  toKeyPart,
} from "./keys.ts";
import { type Rows, toRowBytes } from "./rows.ts";

/**
 * The error for an index or a feed that will be available without any action, so that a caller can
 * wait for it.
 */
export class NotReady extends OracleError {
  constructor(detail: string) {
    super("TSO_NOT_ACTIVE", detail);
  }
}

/** Stores or deletes a row, and updates the indexes of its table. */
export function writeIndexed(
  open: (table: string) => Rows,
  indexes: readonly IndexSpec[],
  {
    table,
    key,
    row,
  }: { readonly table: string; readonly key: Key; readonly row: string | undefined },
): void {
  const before = open(table).set(key, row);
  let decoded: readonly unknown[] | undefined;
  for (const index of indexes) {
    if (index.table !== table) continue;
    decoded ??= [before, row].map(decodeRow);
    const [removed, added] = decoded.map((each) => findEntry(index, key, each));
    if (removed !== undefined) open(index.id).set(removed, undefined);
    if (added !== undefined) open(index.id).set(added, "");
  }
}

/** Adds an existing row to an index that is being built. */
export function addToIndex(index: IndexSpec, entries: Rows, key: Position, row: unknown): void {
  const entry = findEntry(index, key, row);
  if (entry !== undefined) entries.set(entry, "");
}

/** Yields the rows that a build has not reached yet. */
export function* listUnbuilt(
  { table, build }: StoredIndex,
  rows: Rows,
): Generator<[Position, string]> {
  if (build === undefined) return;
  const after = build.through && decodeKey(table, build.through);
  for (const pair of rows.entries(after)) {
    if (after === undefined || compareKeys(pair[0], after) > 0) yield pair;
  }
}

/**
 * @throws OracleError TSO_INVALID_ARGUMENT if a field cannot be indexed, or TSO_COMMAND_REFUSED if
 * a unique index has its values for another row
 */
export function checkIndexable(index: IndexSpec, entries: Rows, key: Position, row: unknown): void {
  if (findDuplicate(index, entries, key, row) === undefined) return;
  const { table, name } = index;
  const values = readFields(index, row);
  throw new OracleError(
    "TSO_COMMAND_REFUSED",
    `${FAILURE_WORDS.uniqueIndex} ${name} of table ${table} ${FAILURE_WORDS.duplicate} ${inspect(values, { maxStringLength: 100 })}`,
    { refusal: { code: "unique-violation", data: { table, index: name } } },
  );
}

/**
 * Returns the key of another row for which a unique index has the values of `row`.
 * @throws OracleError TSO_INVALID_ARGUMENT if a field cannot be indexed
 */
export function findDuplicate(
  index: IndexSpec,
  entries: Rows,
  key: Position,
  row: unknown,
): Position | undefined {
  const values = readFields(index, row);
  if (values === undefined || !index.isUnique) return undefined;
  for (const [entry] of entries.entries(values)) {
    const other = keyOfEntry(entry);
    if (compareKeys(entry, [...values, other]) !== 0) return undefined;
    if (compareKeys(other, key) !== 0) return other;
  }
  return undefined;
}

export function keyOfEntry(entry: Position): Position {
  return (typeof entry === "object" ? entry.at(-1) : undefined) ?? entry;
}

export function decodeRow(stored: string | undefined): unknown {
  return stored === undefined ? undefined : decodeValue(toRowBytes(stored));
}

/** @throws OracleError TSO_INVALID_ARGUMENT */
export function toIndexed({ table, name }: IndexSpec, value: unknown): KeyPart {
  const isNumeric =
    typeof value === "boolean" || (typeof value === "object" && types.isDate(value));
  return toKeyPart(`${table}, in its index ${name},`, isNumeric ? Number(value) : value);
}

/** Returns the indexed values of a row, or undefined if a field is null or missing. */
function readFields(index: IndexSpec, row: unknown): readonly KeyPart[] | undefined {
  if (typeof row !== "object" || row === null) return undefined;
  const values = index.fields.map((field) =>
    Object.hasOwn(row, field) ? Reflect.get(row, field) : undefined,
  );
  if (values.some((value) => value === undefined || value === null)) return undefined;
  return values.map((value) => toIndexed(index, value));
}

/**
 * Returns the index entry of a row. A row from before the index can have an invalid field. It has
 * no entry, and stops the build.
 */
function findEntry(index: IndexSpec, key: Position, row: unknown): Position | undefined {
  try {
    const values: readonly Position[] | undefined = readFields(index, row);
    return values?.concat([key]);
  } catch (error) {
    if (error instanceof OracleError) return undefined;
    throw error;
  }
}
