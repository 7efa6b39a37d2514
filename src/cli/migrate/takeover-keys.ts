/** The keys for which `tsoracle takeover` asks: one a line. */
import { encodeUtf8 } from "../../base/encoding/bytes.ts";
import { unescaped } from "../../recovery/lists/lines.ts";
import { decodeText } from "../../recovery/lists/text-encoding.ts";
import { usageError } from "../io/exit-codes.ts";
import { readInput } from "../io/input-files.ts";

/** The most that a server of the original keeps. */
const KEYS_MAX = 10_000;
const KEY_BYTES_MAX = 128;
/** All keys of the greatest length, with every byte escaped. */
const FILE_MAX = 4 * 1024 * 1024;

/** @throws CliError for wrong usage, with the line. */
export async function readKeys(path: string): Promise<readonly string[]> {
  const name = path === "-" ? "standard input" : path;
  const lineOf = new Map<string, number>();
  let line = 0;
  for (const text of decodeText(name, await readInput(path, FILE_MAX)).split(/\r\n|\n|\r/)) {
    line += 1;
    if (text.trim() === "") continue;
    const problem = (what: string) => usageError(`${name} line ${line}: ${what}`);
    if (text.includes("\t"))
      throw problem("it has a tab: give one key a line, and write \\t for a tab in a key");
    const key = unescaped(text, problem);
    if (encodeUtf8(key).length > KEY_BYTES_MAX)
      throw problem(`the key has more than ${KEY_BYTES_MAX} bytes`);
    const earlier = lineOf.get(key);
    if (earlier !== undefined)
      throw problem(`the key ${JSON.stringify(key)} stands in line ${earlier} already`);
    if (lineOf.size === KEYS_MAX)
      throw problem(`there are more than ${KEYS_MAX} keys, which is all that such a server has`);
    lineOf.set(key, line);
  }
  if (lineOf.size === 0) throw usageError(`${name} has no keys`);
  return [...lineOf.keys()];
}
