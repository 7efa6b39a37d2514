/** Finds a row by a key from the command line, where strings and numbers look the same. */

import { isImprecise } from "../../lib/base/encoding/json-numbers.ts";
import { EXIT, ExitError, usageError } from "../../lib/base/exit-codes.ts";
import { quoteForShell } from "../../lib/base/shell.ts";
import { formatValue } from "../../machine/json/format.ts";
import type { Position } from "../../machine/tables/keys.ts";
import type { Rows } from "../../machine/tables/rows.ts";

/** A JSON string, or the characters up to the next comma. */
const ELEMENT = /"(?:\\.|[^"\\])*"|[^,\s][^,]*/g;
const MATCHES_SHOWN = 5;

/**
 * Keys are compared as text, so a long number is never rounded to its neighbour. A key's JSON, as
 * an export shows it, always selects that key.
 * @throws ExitError if no key matches, or several do.
 */
export function findRow(table: string, rows: Rows, words: readonly string[]): [Position, string] {
  const word = words.length === 1 ? words[0] : undefined;
  const isMatch = createKeyMatcher(words);
  const found: [Position, string][] = [];
  for (const [key, row] of rows.entries()) {
    if (!isMatch(key)) continue;
    if (formatValue(key) === word) return [key, row];
    found.push([key, row]);
  }
  const [match, other] = found;
  if (match !== undefined && other === undefined) return match;
  const typed = words.map(quoteForShell).join(" ");
  if (match !== undefined) {
    const keys = found.slice(0, MATCHES_SHOWN).map(([key]) => quoteForShell(formatValue(key)));
    throw usageError(`${typed} matches ${found.length} keys: specify ${keys.join(" or ")}`);
  }
  const [first] = rows.entries();
  const example = first === undefined ? "" : `. Its first key is ${formatValue(first[0])}`;
  throw new ExitError(EXIT.failed, `table ${table} has no row with the key ${typed}${example}`);
}

/** Returns a test of whether `words` spell a key. */
export function createKeyMatcher(words: readonly string[]): (key: Position) => boolean {
  const word = words.length === 1 ? words[0] : undefined;
  const elements = word === undefined ? words : splitTuple(word);
  return (key) =>
    typeof key === "object"
      ? key.length === elements.length && key.every((part, at) => isSpelled(part, elements[at]))
      : isSpelled(key, word);
}

function splitTuple(word: string): readonly string[] {
  return (word.replace(/^\[(.*)\]$/s, "$1").match(ELEMENT) ?? []).map((each) => each.trim());
}

function isSpelled(part: Position, word: string | undefined): boolean {
  // `String` pads a large number with zeros, which gives the digits of another integer.
  const text = String(typeof part === "number" && isImprecise(part) ? BigInt(part) : part);
  if (word === text || word === formatValue(part)) return true;
  return word === (typeof part === "string" ? `'${part}'` : `${text}n`);
}
