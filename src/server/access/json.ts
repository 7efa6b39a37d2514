/**
 * Reads the JSON of an access file. `JSON.parse` is not enough: it keeps only the last of two equal
 * names, and its errors quote the text, which may contain a token.
 */
import { invalidOption } from "../../base/errors.ts";

const DEPTH_MAX = 8;
const SPACE = /[ \t\r\n]*/y;
const SCALAR = /"(?:[^"\\\n]|\\.){0,65536}"|true|false|null|-?\d[\d.eE+-]*/y;

/** Objects in the result have no prototype. @throws OracleError TSO_INVALID_OPTION */
export function parseJson(text: string): unknown {
  let at = 0;

  function fail(problem: string, place = at): never {
    const lines = text.slice(0, place).split("\n");
    const column = (lines.at(-1)?.length ?? 0) + 1;
    throw invalidOption(`access rules, line ${lines.length}, column ${column}: ${problem}`);
  }

  function match(pattern: RegExp): string {
    pattern.lastIndex = at;
    const found = pattern.exec(text)?.[0] ?? "";
    at += found.length;
    return found;
  }

  function skip(character: string): boolean {
    match(SPACE);
    if (text[at] !== character) return false;
    at += 1;
    return true;
  }

  function readScalar(expected: string): unknown {
    const from = at;
    try {
      return JSON.parse(match(SCALAR));
    } catch {
      return fail(`not valid JSON: expected ${expected}`, from);
    }
  }

  function readItems(end: string, readItem: () => void): void {
    if (skip(end)) return;
    do readItem();
    while (skip(","));
    if (!skip(end)) fail(`not valid JSON: expected a comma or ${end}`);
  }

  function readValue(depth: number): unknown {
    if (depth > DEPTH_MAX) fail(`values are nested more than ${DEPTH_MAX} deep`);
    if (skip("[")) {
      const items: unknown[] = [];
      readItems("]", () => items.push(readValue(depth + 1)));
      return items;
    }
    if (!skip("{")) return readScalar("a value");
    const fields: Record<string, unknown> = Object.create(null);
    readItems("}", () => {
      match(SPACE);
      const from = at;
      const name = readScalar("a name in double quotes");
      if (typeof name !== "string") fail("not valid JSON: expected a name in double quotes", from);
      if (name in fields) fail(`this ${depth === 0 ? "user" : "field"} is listed twice`, from);
      if (!skip(":")) fail("not valid JSON: expected a colon");
      fields[name] = readValue(depth + 1);
    });
    return fields;
  }

  const value = readValue(0);
  match(SPACE);
  if (at < text.length) fail("not valid JSON: expected the end of the file");
  return value;
}
