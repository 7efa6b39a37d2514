/**
 * Reads JSON from an untrusted source. `JSON.parse` is not enough: it has no limit on depth, keeps
 * only the last of two equal names, and its errors quote the text, which may contain a secret.
 */

export interface JsonRules {
  /** How many arrays and objects may enclose a value. */
  readonly depthMax: number;
  /** The problem to report for a deeper value, if it should not name `depthMax`. */
  readonly tooDeep?: string;
  /** Returns the problem to report for a repeated name, in an object at `depth`. */
  readonly describeRepeat: (name: string, depth: number) => string;
  /** Returns the problem with a number that is written as `literal`, if any. */
  readonly findNumberProblem?: (literal: string, value: number) => string | undefined;
  /** Whether each number is returned as the string that spells it, so that none is rounded. */
  readonly keepsNumberLiterals?: boolean;
  /** @param place such as "line 1, column 7" */
  readonly createError: (problem: string, place: string) => Error;
}

const SPACE = /[ \t\r\n]*/y;
const SCALAR = /"[^"\\\n]*(?:\\.[^"\\\n]*)*"|true|false|null|-?\d[\d.eE+-]*/sy;

/**
 * Objects in the result have no prototype.
 * @throws what `rules.createError` returns
 */
export function readStrictJson(text: string, rules: JsonRules): unknown {
  let at = 0;

  function fail(problem: string, place = at): never {
    const lines = text.slice(0, place).split("\n");
    const column = (lines.at(-1)?.length ?? 0) + 1;
    throw rules.createError(problem, `line ${lines.length}, column ${column}`);
  }

  function match(pattern: RegExp): string {
    const from = at;
    pattern.lastIndex = from;
    if (pattern.test(text)) at = pattern.lastIndex;
    return text.slice(from, at);
  }

  function skip(character: string): boolean {
    match(SPACE);
    if (text[at] !== character) return false;
    at += 1;
    return true;
  }

  function readScalar(expected: string): unknown {
    const from = at;
    const literal = match(SCALAR);
    let value: unknown;
    try {
      value = JSON.parse(literal);
    } catch {
      fail(`not valid JSON: expected ${expected}`, from);
    }
    if (typeof value !== "number") return value;
    const problem = rules.findNumberProblem?.(literal, value);
    if (problem !== undefined) fail(problem, from);
    return rules.keepsNumberLiterals ? literal : value;
  }

  function readItems(end: string, readItem: () => void): void {
    if (skip(end)) return;
    do readItem();
    while (skip(","));
    if (!skip(end)) fail(`not valid JSON: expected a comma or ${end}`);
  }

  function readValue(depth: number): unknown {
    if (depth > rules.depthMax) {
      fail(rules.tooDeep ?? `values are nested more than ${rules.depthMax} deep`);
    }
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
      if (name in fields) fail(rules.describeRepeat(name, depth), from);
      if (!skip(":")) fail("not valid JSON: expected a colon");
      fields[name] = readValue(depth + 1);
    });
    return fields;
  }

  const value = readValue(0);
  match(SPACE);
  if (at < text.length) fail("not valid JSON: expected the end of the text");
  return value;
}
