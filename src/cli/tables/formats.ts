/** Formats rows as lossless JSON Lines, or as CSV for spreadsheets or for programs. */
import { types } from "node:util";
import { isBytes } from "../../lib/base/encoding/bytes.ts";
import { usageError } from "../../lib/base/exit-codes.ts";
import { decodeValue } from "../../machine/encoding/values.ts";
import { formatValue } from "../../machine/json/format.ts";
import type { Position } from "../../machine/tables/keys.ts";
import { type Rows, toRowBytes } from "../../machine/tables/rows.ts";
import type { Reporter } from "../../recovery/reporter.ts";
import { BYTE_ORDER_MARK, formatPlainLine, formatSheetLine } from "./csv-lines.ts";

/** The rows to export, in order. They can be iterated repeatedly. */
export type Selection = Pick<Rows, "size" | "entries">;

export interface CsvOptions {
  /** Whether the reader is a program, which needs exact values and has no formulas. */
  readonly isPlain?: boolean;
  /** @defaultValue all columns, in the order of their first appearance */
  readonly columns?: readonly string[] | undefined;
}

export function* formatJsonLines(rows: Selection, reporter: Reporter): Iterable<string> {
  for (const [key, row] of scan(rows, "exporting", reporter)) yield formatJsonLine(key, row);
}

export function formatJsonLine(key: Position, row: string): string {
  return `${formatValue({ key, row: decodeValue(toRowBytes(row)) })}\n`;
}

/** The width of a sheet in Excel and LibreOffice. */
const COLUMNS_MAX = 16_384;
const KEY_COLUMN = /^key(\.|$)/;

/** @throws ExitError before the first line if the rows have too many different fields. */
export function* formatCsv(
  rows: Selection,
  reporter: Reporter,
  { isPlain = false, columns: listed }: CsvOptions = {},
): Iterable<string> {
  if (listed !== undefined) warnOfAbsentColumns(rows, listed, reporter);
  const columns = listed ?? findColumns(rows, reporter);
  const formatLine = isPlain ? formatPlainLine : formatSheetLine;
  yield (isPlain ? "" : BYTE_ORDER_MARK) + formatLine(columns);
  for (const [key, row] of scan(rows, "exporting", reporter)) {
    const cells = splitIntoCells(key, row);
    yield formatLine(columns.map((name) => cells.get(name)));
  }
}

/** Warns if the same rows in another order could have given another order of fields. */
function findColumns(rows: Selection, reporter: Reporter): readonly string[] {
  const keys = new Set<string>();
  const fields = new Map<string, number>();
  let isConsistent = true;
  for (const [key, row] of scan(rows, "finding the columns", reporter)) {
    let expected = 0;
    for (const name of splitIntoCells(key, row).keys()) {
      if (KEY_COLUMN.test(name)) {
        keys.add(name);
        continue;
      }
      const position = fields.get(name) ?? fields.size;
      fields.set(name, position);
      isConsistent &&= position === expected++;
    }
    if (keys.size + fields.size > COLUMNS_MAX) {
      throw usageError(
        `the table needs more than ${COLUMNS_MAX} columns: use --columns or --format jsonl`,
      );
    }
  }
  if (!isConsistent) {
    reporter.note(
      "warning: the rows disagree about the positions of their fields, so another export may order its columns differently. Specify the order with --columns",
    );
  }
  return [...keys, ...fields.keys()];
}

/** This is not an error, because a repeated export must keep the column of an optional field. */
function warnOfAbsentColumns(rows: Selection, listed: readonly string[], reporter: Reporter): void {
  const absent = new Set(listed);
  for (const [key, row] of scan(rows, "finding the columns", reporter)) {
    for (const name of splitIntoCells(key, row).keys()) absent.delete(name);
    if (absent.size === 0) return;
  }
  reporter.note(
    `warning: these columns are empty, because no exported row has them: ${[...absent].join(", ")}. Check the spelling in --columns`,
  );
}

/** Returns the values by column. A field never takes the column of a key or of a whole row. */
function splitIntoCells(key: Position, stored: string): ReadonlyMap<string, unknown> {
  const cells = new Map<string, unknown>(
    typeof key === "object" ? key.map((part, at) => [`key.${at + 1}`, part]) : [["key", key]],
  );
  const row = decodeValue(toRowBytes(stored));
  const isObject = typeof row === "object" && row !== null;
  if (!isObject || Array.isArray(row) || types.isDate(row) || isBytes(row)) {
    return cells.set("row", row);
  }
  for (const [name, value] of Object.entries(row)) {
    cells.set(/^(key|row)(\.|$)/.test(name) ? `row.${name}` : name, value);
  }
  return cells;
}

function* scan(rows: Selection, label: string, reporter: Reporter): Iterable<[Position, string]> {
  const progress = reporter.progress(label, "rows");
  let done = 0;
  try {
    for (const pair of rows.entries()) {
      yield pair;
      progress.update(++done, rows.size);
    }
  } finally {
    progress.end();
  }
}
