/** Finds keys that a spreadsheet, a database export or a wrong encoding has probably changed. */

import { usageError } from "../../lib/base/exit-codes.ts";
import { counted } from "../../lib/platform/format.ts";
import type { NamedLines } from "./lines.ts";

export const GARBLED = "contains U+FFFD, which replaces bytes that are not UTF-8";

/** The maximum number of key pairs that an error lists. */
const SHOWN_MAX = 10;

/** @throws ExitError with `EXIT.usage` if the list has a garbled key that is not in `stored`. */
export function refuseGarbledKeys(list: NamedLines, stored: ReadonlyMap<string, unknown>): void {
  const found = list.sequences.find(({ key }) => isGarbled(key) && !stored.has(key));
  if (found !== undefined) {
    throw garbledError(`${list.name} line ${found.line}: the new key`, found.key);
  }
}

export function isGarbled(name: string): boolean {
  return name.includes("\ufffd");
}

export function garbledError(what: string, name: string): Error {
  return usageError(
    `${what} ${JSON.stringify(name)} ${GARBLED}, so different names could collide: convert it to UTF-8 at its source. Nothing was changed`,
  );
}

/**
 * Rejects a probable misspelling of a stored key. Such a line would create a second sequence, and
 * the intended sequence would reissue its numbers.
 * @throws ExitError with `EXIT.usage` if a listed key is not stored but is similar to a stored key
 * that is not listed.
 */
export function refuseSimilarKeys(
  { name, sequences: lines }: NamedLines,
  stored: ReadonlyMap<string, unknown>,
): void {
  const unknown = lines.filter(({ key }) => !stored.has(key));
  if (unknown.length === 0) return;
  const listed = new Set(lines.map(({ key }) => key));
  const unlisted = new Map<string, string>();
  for (const key of stored.keys()) if (!listed.has(key)) unlisted.set(normalize(key), key);
  const faults = unknown.flatMap(({ line, key }) => {
    const similar = unlisted.get(normalize(key));
    if (similar === undefined) return [];
    const pair = [key, similar];
    const looksAlike = normalizeForm(key) === normalizeForm(similar);
    const [given, meant] = pair.map((each) =>
      looksAlike ? quoteInAscii(each) : JSON.stringify(each),
    );
    return [
      `${name} line ${line}: ${given} is a new key, but the similar stored key ${meant} is not listed`,
    ];
  });
  if (faults.length === 0) return;
  const others =
    faults.length > SHOWN_MAX ? [`and ${counted(faults.length - SHOWN_MAX, "other")}`] : [];
  throw usageError([
    ...faults.slice(0, SHOWN_MAX),
    ...others,
    "These keys differ only by case, padding, quotes, Unicode form or leading zeros. Correct the list, or add --allow-similar-keys if they are different sequences. Nothing was changed",
  ]);
}

/** Maps all spellings of a key to the same string. */
function normalize(key: string): string {
  const unquoted = normalizeForm(key)
    .replace(/^\s*=(?=")/, "") // Spreadsheets write ="007" to keep leading zeros.
    .replace(/["'`\p{Pi}\p{Pf}„‚]/gu, "")
    .replace(/\p{Cc}/gu, " ")
    .trim();
  // Convert the case in both directions, so that ß, ẞ and ss are equal.
  return normalizeForm(unquoted.toLowerCase().toUpperCase()).replace(/(?<!\d)0+(?=\d)/g, "");
}

/** Applies NFKC and removes zero-width characters. */
function normalizeForm(key: string): string {
  return key.replace(/\p{Cf}/gu, "").normalize("NFKC");
}

/** Quotes a key in ASCII, which shows differences that a terminal hides. */
export function quoteInAscii(key: string): string {
  return JSON.stringify(key).replace(
    /[^ -~]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
