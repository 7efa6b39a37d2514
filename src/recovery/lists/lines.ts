/**
 * Sequences as lines of text, as `seq list` writes them. Columns are separated by tabs; inside a
 * key, a backslash begins an escape for what would end the column or the line.
 */
import { messageOf } from "../../base/errors.ts";

export interface SequenceLine {
  readonly line: number;
  readonly key: string;
  readonly next: bigint;
}

export interface NamedLines {
  /** The name of the file, for errors. */
  readonly name: string;
  readonly sequences: readonly SequenceLine[];
}

export const ESCAPES: Readonly<Record<string, string>> = {
  "\t": "t",
  "\n": "n",
  "\r": "r",
  "\\": "\\",
  '"': '"',
};
const CHARACTERS = new Map(Object.entries(ESCAPES).map(([character, name]) => [name, character]));

/** A leading quotation mark is escaped, too: it would begin a quoted cell. */
export function sequenceLine(key: string, first: bigint, next: bigint, isFirst = false): string {
  return `${key.startsWith('"') ? "\\" : ""}${claimLine(key, first, next, isFirst)}`;
}

/** `isFirst`: a reader takes a U+FEFF there for a byte order mark, so it gets one more. */
export function claimLine(name: string, first: bigint, next: bigint, isFirst: boolean): string {
  const mark = isFirst && name.startsWith("\ufeff") ? "\ufeff" : "";
  return `${mark}${escaped(name)}\t${first}\t${next}`;
}

/** Begins the last line of an incomplete list. Without a tab, it cannot be a sequence's line. */
export const INCOMPLETE = "incomplete list: ";

/** Ends a list of which only a part could be read, so that it is not taken for whole. */
export function incompleteLine(error: unknown): string {
  return `${INCOMPLETE}${messageOf(error).replace(/\s+/g, " ")}`;
}

function escaped(key: string): string {
  return /[\t\n\r\\]/.test(key)
    ? key.replace(/[\t\n\r\\]/g, (character) => `\\${ESCAPES[character]}`)
    : key;
}

/** The key that `text` stands for in a line. */
export function unescaped(text: string, problem: (what: string) => Error): string {
  if (!text.includes("\\")) return text;
  return text.replace(/\\(.?)/gsu, (sequence, name: string) => {
    const character = CHARACTERS.get(name);
    if (character === undefined)
      throw problem(
        `"${sequence}" in the key is none of \\t, \\n, \\r, \\" and \\\\: write a backslash as \\\\`,
      );
    return character;
  });
}
