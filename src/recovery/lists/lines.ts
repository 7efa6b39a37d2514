/**
 * The line format that `seq list` writes. Columns are separated by tabs. Inside a key, backslash
 * escapes represent the characters that would end the column or the line, and other control codes.
 */
import { escapeControls, hasControls } from "../../lib/base/control-codes.ts";
import { messageOf } from "../../lib/base/errors.ts";

export interface KeyLine {
  readonly line: number;
  readonly key: string;
}

export interface SequenceLine extends KeyLine {
  readonly next: bigint;
}

/** What the last column of a list holds: the last value in use, or the next value to issue. */
export type ListedValues = "last" | "next";

export interface NamedLines {
  /** The file name, for error messages. */
  readonly name: string;
  readonly sequences: readonly SequenceLine[];
}

const ESCAPES: Readonly<Record<string, string>> = {
  "\t": "t",
  "\n": "n",
  "\r": "r",
  "\\": "\\",
  '"': '"',
};
const CHARACTERS = new Map(Object.entries(ESCAPES).map(([character, name]) => [name, character]));

/** Also escapes a leading quotation mark, which would otherwise start a quoted cell. */
export function sequenceLine(key: string, first: bigint, next: bigint, isFirst = false): string {
  return `${key.startsWith('"') ? "\\" : ""}${claimLine(key, first, next, isFirst)}`;
}

/**
 * @param isFirst whether this is the first line. A reader strips a leading U+FEFF there as a byte
 * order mark, so it is doubled.
 */
export function claimLine(name: string, first: bigint, next: bigint, isFirst: boolean): string {
  const mark = isFirst && name.startsWith("\ufeff") ? "\ufeff" : "";
  return `${mark}${escapeKey(name)}\t${first}\t${next}`;
}

/**
 * The prefix of an incomplete list's last line. That line has no tab, so it is never a data row.
 */
export const INCOMPLETE = "incomplete list: ";

/** Returns the line that marks a partial list, so that it is not mistaken for a complete one. */
export function incompleteLine(error: unknown): string {
  return `${INCOMPLETE}${messageOf(error).replace(/\s+/g, " ")}`;
}

function escapeKey(key: string): string {
  if (!hasControls(key) && !key.includes("\\")) return key;
  return escapeControls(key.replace(/[\t\n\r\\]/g, (character) => `\\${ESCAPES[character]}`));
}

/** Decodes the escapes in a key. */
export function unescapeKey(text: string, problem: (what: string) => Error): string {
  if (!text.includes("\\")) return text;
  return text.replace(/\\(u[0-9a-f]{4}|.?)/gsu, (sequence, name: string) => {
    const character = CHARACTERS.get(name) ?? parseControl(name);
    if (character === undefined) {
      throw problem(
        `"${sequence}" in the key is not a valid escape (\\t, \\n, \\r, \\", \\\\, or a control code such as \\u001b): write a backslash as \\\\`,
      );
    }
    return character;
  });
}

/** Accepts only control codes, so that a backslash that was meant literally is still noticed. */
function parseControl(name: string): string | undefined {
  if (!/^u.{4}$/.test(name)) return undefined;
  const character = String.fromCharCode(Number.parseInt(name.slice(1), 16));
  return hasControls(character) ? character : undefined;
}
