/** Formats rows as lossless JSON Lines, or as CSV for spreadsheets or for programs. */
import { types } from "node:util";
import { isBytes } from "../../lib/base/encoding/bytes.ts";
import { usageError } from "../../lib/base/exit-codes.ts";
import { decodeValue } from "../../machine/encoding/values.ts";
import { formatValue } from "../../machine/json/format.ts";
import type { Position } from "../../machine/tables/keys.ts";
import { type Rows, toRowBytes } from "../../machine/tables/rows.ts";
import type { Reporter } from "../../recovery/reporter.ts";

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
/** Without it, Excel does not read the file as UTF-8. */
export const BYTE_ORDER_MARK = "\ufeff";
/**
 * The position before a sign that could start a formula. A spreadsheet that expects another
 * delimiter ignores the quotes, so a cell can also start after a semicolon, tab or line break.
 */
const FORMULA = /(?=[-+=@－＋＝＠])(?<=(?:^|[;\t\r\n])[\s"\p{C}]*)/gu;
/** Digits that a spreadsheet would alter: it drops leading zeros, and keeps only 15 digits. */
const FRAGILE_DIGITS = /^\s*-?(?:0\d+|[\d.]{16,}|[\d.]+e[-+]?\d+)\s*$/i;
const NEGATIVE_NUMBER = /^-\d*\.?\d+$/;
/** A word that can be a part of a date, a time or an amount, such as `Dez`, `pm` or `EUR`. */
const WORD_OF_VALUE = /^(?:.{1,4}$|jan|feb|mar|apr|jun|jul|aug|sep|o[ck]t|nov|de[cz])|day$/iu;
const KEY_COLUMN = /^key(\.|$)/;

/** @throws ExitError before the first line if the rows have too many different fields. */
export function* formatCsv(
  rows: Selection,
  reporter: Reporter,
  { isPlain = false, columns: listed }: CsvOptions = {},
): Iterable<string> {
  if (listed !== undefined) warnOfAbsentColumns(rows, listed, reporter);
  const columns = listed ?? findColumns(rows, reporter);
  const formatLine = (values: readonly unknown[]): string =>
    isPlain ? `${values.map(formatPlainCell).join()}\n` : formatSheetLine(values);
  yield (isPlain ? "" : BYTE_ORDER_MARK) + formatLine(columns);
  for (const [key, row] of scan(rows, "exporting", reporter)) {
    const cells = splitIntoCells(key, row);
    yield formatLine(columns.map((name) => cells.get(name)));
  }
}

/** Formats a line of CSV in which a spreadsheet finds no formula. */
export function formatSheetLine(values: readonly unknown[]): string {
  return `${values.map(formatCell).join()}\r\n`;
}

/**
 * Adds an apostrophe if a spreadsheet could read the text as a number, a date or a boolean. The
 * cells of a table do not get it, because a string there may be meant as an amount.
 */
export function markAsText(text: string): string {
  const words: readonly string[] = text.match(/\p{L}+/gu) ?? [];
  const isNumeric = /\p{Nd}/u.test(text) && words.every((word) => WORD_OF_VALUE.test(word));
  return isNumeric || /^(?:true|false)$/i.test(text.trim()) ? `'${text}` : text;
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

function formatCell(value: unknown): string {
  if (value === undefined || value === null) return "";
  if (typeof value === "boolean") return String(value);
  if (typeof value === "number" || typeof value === "bigint") {
    return value > -1e15 && value < 1e15 ? String(value) : `"'${value}"`;
  }
  if (types.isDate(value)) return formatCell(value.toISOString());
  if (isBytes(value)) return formatCell(Buffer.from(value).toString("base64"));
  const text = typeof value === "string" ? value : formatValue(value);
  if (FRAGILE_DIGITS.test(text)) return quote(`'${text}`);
  return quote(NEGATIVE_NUMBER.test(text) ? text : text.replace(FORMULA, "'"));
}

/** Follows PostgreSQL's `COPY`: only an unquoted empty cell is null, and bytes are in hex. */
function formatPlainCell(value: unknown): string {
  if (value === undefined || value === null) return "";
  if (typeof value === "string") return quote(value);
  if (typeof value !== "object") return String(value);
  if (types.isDate(value)) return value.toISOString();
  if (isBytes(value)) return `\\x${Buffer.from(value).toString("hex")}`;
  return quote(formatValue(value));
}

function quote(text: string): string {
  return `"${text.replaceAll('"', '""')}"`;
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
