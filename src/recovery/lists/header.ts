/**
 * Separates the titles and the header of a list from its data. If a data row were skipped by
 * mistake, its sequence would reissue numbers, so an ambiguous row is rejected.
 */
import { type Problem, type Row, SEPARATORS, type Table } from "./table.ts";

export interface Sections {
  readonly titles: readonly Row[];
  readonly header: Row | undefined;
  readonly data: readonly Row[];
}

/** Matches the placeholders that databases, spreadsheets and people write for a missing value. */
const PLACEHOLDER =
  /^(?:\P{L}*|#.*[!?]|\\N|\W*(?:null|nil|none|nan?|n\/[av]|n\.a|inf|infinity|tbd|todo|unknown)\W*)$/iu;
const NEXT_NAME = /next|\?column\?/i;
const FIRST_NAME = /first|start|begin|initial|^min/i;
const USUAL_NAME = /^(?:key|name|sequence|value|number|first|start)$/i;
/** Matches the names of columns that usually contain the highest value in use. */
const USED_NAME = /max|last|highest|latest|curr|prev|(?<!un)used|issued|count(?!er)/i;
/** Matches the names that counter tables, as in SQLite and MongoDB, give to that value. */
const COUNTER_NAME = /^seq(?:uence)?[_ ]?(?:val|value|no|num|number)?$/i;

/** @throws the error that `problem` creates if a title or the header is ambiguous. */
export function findSections({ rows, separator }: Table, problem: Problem): Sections {
  const firstData = rows.findIndex(isData);
  const before = firstData < 0 ? rows : rows.slice(0, firstData);
  const headerAt = before.findLastIndex((row) => widthOf(row) > 1);
  const header = before[headerAt];
  const titles = header === undefined ? before : before.slice(0, headerAt);
  for (const title of titles) {
    if (!couldBeData(title, header)) continue;
    throw problem(
      title.line,
      title.cells.length > 1
        ? `${JSON.stringify(title.text)} has no numeric value: add one, or delete the line if it is a title`
        : `${JSON.stringify(title.text)} has no ${firstData < 0 ? "tabs, commas, semicolons or bars" : SEPARATORS.get(separator)} between a key and a value: separate them, or delete the line if it is a title`,
    );
  }
  const data = rows.slice(header === undefined ? titles.length : headerAt + 1);
  if (header !== undefined) checkHeader(header, problem);
  return { titles, header, data };
}

/** Returns the number of cells, excluding trailing empty cells. */
export function widthOf({ cells }: Row): number {
  return cells.findLastIndex((cell) => cell.trim() !== "") + 1;
}

/**
 * Checks the header of a list whose values are assumed to be next values, and returns warnings.
 * @throws the error that `problem` creates if the header suggests the last value in use.
 */
export function checkValuesAreNext(header: Row | undefined, problem: Problem): readonly string[] {
  const name = valueNameOf(header);
  if (header === undefined || isNextName(name)) return [];
  const column = `the column ${JSON.stringify(name)}`;
  const advice =
    "If it holds the last value in use, pass --values last to add 1. If it holds the next value to issue, pass --values next";
  if (USED_NAME.test(name) || COUNTER_NAME.test(name)) {
    throw problem(header.line, `${column} may hold values that were already issued. ${advice}`);
  }
  if (FIRST_NAME.test(name)) return [];
  return [`line ${header.line}: ${column} is read as the next value. ${advice}`];
}

/** Warns about a header that may be data. */
export function collectHeaderWarnings(header: Row | undefined): readonly string[] {
  const name = valueNameOf(header);
  const isKnown = [NEXT_NAME, USED_NAME, COUNTER_NAME].some((pattern) => pattern.test(name));
  if (header === undefined || isKnown) return [];
  if (header.cells.some((cell) => USUAL_NAME.test(cell.trim()))) return [];
  return [
    `line ${header.line}: this line is skipped as the header. If ${JSON.stringify(header.cells[0])} is a sequence, replace ${JSON.stringify(name)} with its next value`,
  ];
}

function valueNameOf(header: Row | undefined): string {
  return header?.cells[widthOf(header) - 1]?.trim() ?? "";
}

function isData({ cells: [key = "", ...values] }: Row): boolean {
  const filled = values.map((value) => value.trim()).filter((value) => value !== "");
  if (filled.length > 0 && /^\s*\d+\s*$/.test(key)) return true;
  return filled.some((value) => /\p{N}/u.test(value) || PLACEHOLDER.test(value));
}

/** Whether a line above the table may be a data row with a missing value or another separator. */
function couldBeData(title: Row, header: Row | undefined): boolean {
  const text = title.cells[0]?.trim() ?? "";
  if (header === undefined) return title.cells.length > 1 || /\d"?$/.test(text);
  if (/[\t,;|]"?\d+"?$/.test(text)) return true;
  // If two rows have no numbers, the second may be data instead of the header.
  const isSetApart = header.line > title.line + 1 && !title.cells.some(isNextName);
  return widthOf(title) > 1 && !isSetApart && !header.cells.some(isNextName);
}

function isNextName(name: string): boolean {
  return NEXT_NAME.test(name);
}

function checkHeader(header: Row, problem: Problem): void {
  const names = header.cells.slice(0, widthOf(header));
  const [key = "", second = ""] = names;
  const last = names.at(-1) ?? "";
  const columns = `the columns are ${names.map((name) => JSON.stringify(name)).join(", ")}`;
  if (names.length > 3 || (names.length === 3 && !FIRST_NAME.test(second))) {
    throw problem(
      header.line,
      `${columns}, not "key", "next" or "key", "first", "next": join the parts of a key into one column, and remove other columns`,
    );
  }
  if (!isNextName(last) && (names.some(isNextName) || /^(?:max|last)\b/i.test(key))) {
    throw problem(header.line, `${columns}: the key must come first, and the next value last`);
  }
}
