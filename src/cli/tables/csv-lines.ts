/** Formats values as lines of CSV, for spreadsheets or for programs. */
import { types } from "node:util";
import { isBytes } from "../../lib/base/encoding/bytes.ts";
import { formatValue } from "../../machine/json/format.ts";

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

/** Formats a line of CSV with exact values. */
export function formatPlainLine(values: readonly unknown[]): string {
  return `${values.map(formatPlainCell).join()}\n`;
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
