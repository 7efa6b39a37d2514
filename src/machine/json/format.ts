/** Writes values as lossless JSON. `parse.ts` reads it. */
import { types } from "node:util";
import { isBytes } from "../../lib/base/encoding/bytes.ts";
import { stringifyJson } from "../../lib/base/encoding/json-numbers.ts";

/** Returns JSON, with a tag such as `{"$bigint":"1"}` for each value that JSON lacks. */
export function formatValue(value: unknown): string {
  return stringifyJson(tag(value));
}

/** Replaces each value that JSON lacks by its tag. Write the result with `stringifyJson`. */
export function tag(value: unknown): unknown {
  if (value === undefined) return { $undefined: true };
  if (typeof value === "bigint") return { $bigint: String(value) };
  if (Object.is(value, -0)) return { $number: "-0" };
  if (typeof value === "number" && !Number.isFinite(value)) return { $number: String(value) };
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(tag);
  if (types.isDate(value)) return { $date: value.toISOString() };
  if (isBytes(value)) return { $bytes: Buffer.from(value).toString("base64") };
  return Object.fromEntries(
    Object.entries(value).map(([name, each]) => [name[0] === "$" ? `$${name}` : name, tag(each)]),
  );
}
