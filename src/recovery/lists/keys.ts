/** Finds keys in a list that a spreadsheet or a database export has probably changed. */

import type { NamedLines } from "../../cli/data/granted-since.ts";
import { usageError } from "../../cli/io/exit-codes.ts";

/** Pairs of keys that an error names. */
const NAMED_MAX = 10;

/**
 * Such a line would create a second sequence, and the intended one would repeat its numbers.
 * @throws CliError for wrong usage if a listed key is not stored, and is similar to a stored key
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
    return [`${name} line ${line}: ${given} is not stored, but ${meant} is, and is not listed`];
  });
  if (faults.length === 0) return;
  const others = faults.length > NAMED_MAX ? [`and ${faults.length - NAMED_MAX} others`] : [];
  throw usageError(
    [
      ...faults.slice(0, NAMED_MAX),
      ...others,
      "These keys differ only by case, padding, quotes, Unicode form or leading zeros. Correct the list, or add --allow-similar-keys if they are different sequences. Nothing was changed",
    ].join("\n"),
  );
}

/** The same string for all spellings of a key. */
function normalize(key: string): string {
  const unquoted = normalizeForm(key)
    .replace(/^\s*=(?=")/, "") // ="007" is how a spreadsheet keeps zeros
    .replace(/["'`\p{Pi}\p{Pf}„‚]/gu, "")
    .replace(/\p{Cc}/gu, " ")
    .trim();
  // both directions, so that ß, ẞ and ss are equal
  return normalizeForm(unquoted.toLowerCase().toUpperCase()).replace(/(?<!\d)0+(?=\d)/g, "");
}

/** Also removes characters without a width. */
function normalizeForm(key: string): string {
  return key.replace(/\p{Cf}/gu, "").normalize("NFKC");
}

/** Quotes a key in ASCII, which shows differences that a terminal hides. */
function quoteInAscii(key: string): string {
  return JSON.stringify(key).replace(
    /[^ -~]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
