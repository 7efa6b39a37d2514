/** Reads the file of `tables correct`. */

import { decodeText } from "../../lib/base/encoding/text-file.ts";
import { usageError } from "../../lib/base/exit-codes.ts";
import { formatValue } from "../../machine/json/format.ts";
import { JSON_BYTES_MAX, parseValue } from "../../machine/json/parse.ts";
import { inputName, readInput } from "../io/input-files.ts";

/**
 * Returns the rows as a JSON array. The file has an array, a single object, or JSON Lines.
 * @throws ExitError, or OracleError TSO_INVALID_ARGUMENT with the place of a mistake
 */
export async function readCorrections(path: string): Promise<string> {
  const name = inputName(path);
  const text = decodeText(name, await readInput(path, JSON_BYTES_MAX));
  const lines = [...text.split("\n").entries()].filter(([, line]) => line.trim() !== "");
  if (lines.length === 0) throw usageError(`${name} is empty, but must list the rows to correct`);
  const rows = isJsonLines(lines.map(([, line]) => line.trim()))
    ? lines.map(([at, line]) => parseValue(`line ${at + 1} of ${name}`, line))
    : parseValue(name, text);
  return formatValue(Array.isArray(rows) ? rows : [rows]);
}

/**
 * Whether the second line begins an object that cannot be a part of the first line's. Later lines
 * do not count, so that a mistake in one of them is reported there.
 */
function isJsonLines([first = "", second = ""]: readonly string[]): boolean {
  return first.startsWith("{") && !/[:,[]$/.test(first) && second.startsWith("{");
}
