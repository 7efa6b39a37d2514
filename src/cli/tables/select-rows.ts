/** Selects rows through an index, by values from the command line, which are always text. */

import { types } from "node:util";
import { formatNumber } from "../../lib/base/encoding/json-numbers.ts";
import { EXIT, ExitError, usageError } from "../../lib/base/exit-codes.ts";
import { invariant } from "../../lib/base/invariant.ts";
import { quoteForShell } from "../../lib/base/shell.ts";
import { parseTime } from "../../lib/base/time.ts";
import { counted } from "../../lib/platform/format.ts";
import { type MachineState, openRows } from "../../machine/state.ts";
import { findProblem, type IndexSpec, listSpecs } from "../../machine/tables/catalog.ts";
import { decodeRow, keyOfEntry } from "../../machine/tables/indexes.ts";
import { compareKeys, type Position } from "../../machine/tables/keys.ts";
import type { Reporter } from "../../recovery/reporter.ts";
import type { Selection } from "./formats.ts";

export interface IndexQuery {
  readonly table: string;
  readonly index: string;
  /** The values of the index's first fields. */
  readonly prefix: readonly string[];
  /** The bounds of the next field. */
  readonly from?: string | undefined;
  readonly before?: string | undefined;
}

/** @throws ExitError if the index is unusable, or no row is selected. */
export function selectRows(state: MachineState, query: IndexQuery, reporter: Reporter): Selection {
  const { table, prefix, from, before } = query;
  const { id, name, fields } = findIndex(state, query);
  const range = `${from === undefined ? "" : ` --from ${quoteForShell(from)}`}${before === undefined ? "" : ` --before ${quoteForShell(before)}`}`;
  const width = prefix.length + (range === "" ? 0 : 1);
  if (width > fields.length) {
    throw usageError(
      `--prefix has ${prefix.length} values${range && ", and the range needs another field"}, but index ${name} has only the fields ${fields.join(", ")}`,
    );
  }
  const rows = openRows(state, table);
  const entries = openRows(state, id);
  const readRow = (key: Position): string => {
    const row = rows.get(key);
    invariant(row !== undefined, "each entry of an index has a row");
    return row;
  };
  // An entry has dates and booleans as numbers, so only the row shows the type of a value.
  const readValues = (key: Position): unknown[] => {
    const row = Object(decodeRow(readRow(key)));
    return fields.slice(0, width).map((field) => row[field]);
  };
  const unindexed = `${rows.size - entries.size} of the ${counted(rows.size, "row")} of ${table} are not in index ${name}, because ${fields.join(" or ")} is null or missing`;
  const [first] = entries.entries();
  if (first === undefined) throw new ExitError(EXIT.failed, unindexed);
  const keys: Position[] = [];
  for (const [entry] of entries.entries()) {
    const key = keyOfEntry(entry);
    const values = readValues(key);
    if (!prefix.every((word, at) => isValueOf(word, values[at]))) continue;
    if (from !== undefined && isBelow(values.at(-1), "--from", from)) continue;
    if (before === undefined || isBelow(values.at(-1), "--before", before)) keys.push(key);
  }
  if (keys.length === 0) {
    throw new ExitError(
      EXIT.failed,
      `no row matches ${(formatPrefix(prefix) + range).trim()} in index ${name} (${fields.join(", ")}). Its first row has ${formatPrefix(readValues(keyOfEntry(first[0])))}`,
    );
  }
  if (entries.size < rows.size) reporter.note(`warning: ${unindexed}. They are not exported`);
  return {
    size: keys.length,
    *entries() {
      for (const key of keys) yield [key, readRow(key)];
    },
  };
}

function findIndex({ catalog: { indexes } }: MachineState, query: IndexQuery): IndexSpec {
  const { table, index: name } = query;
  const all = listSpecs(indexes).filter((each) => each.table === table);
  const [index, other] = all.filter((each) => each.name === name);
  if (index === undefined) {
    throw usageError(
      `table ${table} has no index ${JSON.stringify(name)}. Indexes: ${all.map((each) => each.name).join(", ") || "none"}`,
    );
  }
  const createIndexError = (reason: string): Error =>
    new ExitError(EXIT.failed, `index ${name} of table ${table} ${reason}`);
  if (other !== undefined) {
    throw createIndexError("has two definitions: export after the rollout has ended");
  }
  const problem = findProblem(indexes, index.id);
  if (problem !== undefined) throw createIndexError(`could not be built: ${problem}`);
  if (!indexes.some(({ id, build }) => id === index.id && build === undefined)) {
    throw createIndexError("is not built yet: export a later state, or omit --index");
  }
  return index;
}

function isValueOf(word: string, value: unknown): boolean {
  if (types.isDate(value)) {
    // A day alone would select only the rows of its midnight, and a local time depends on the host.
    const time = parseTime(word);
    return time.status === "instant" && time.isExact && time.ms === value.getTime();
  }
  if (typeof value !== "number" && typeof value !== "bigint") return word === String(value);
  // Integers are not rounded, so a long one never selects its neighbour.
  const digits = /^(-?\d+)(\.0+)?$/.exec(word)?.[1];
  if (digits === undefined) return word.trim() !== "" && Number(word) === value;
  return Number.isInteger(Number(value)) && BigInt(digits) === BigInt(value);
}

/** @throws ExitError with `EXIT.usage` if `word` is not of the type of `value` */
function isBelow(value: unknown, flag: string, word: string): boolean {
  const problem = (what: string) => usageError(`${flag} is ${JSON.stringify(word)}, but ${what}`);
  if (types.isDate(value)) {
    const time = parseTime(word);
    if (time.status === "instant") return value.getTime() < time.ms + (time.isExact ? 0 : 1);
    throw problem(
      "the field is a Date, so it needs a time and a zone, as in 2027-01-01T00:00+01:00",
    );
  }
  if (typeof value !== "number" && typeof value !== "bigint") {
    return compareKeys(String(value), word) < 0;
  }
  if (word.trim() === "" || Number.isNaN(Number(word))) throw problem("the field is a number");
  return value < (/^-?\d+$/.test(word) ? BigInt(word) : Number(word));
}

function formatPrefix(values: readonly unknown[]): string {
  return values.map((value) => `--prefix ${quoteForShell(toWord(value))}`).join(" ");
}

function toWord(value: unknown): string {
  if (types.isDate(value)) return value.toISOString();
  return typeof value === "number" ? formatNumber(value) : String(value);
}
