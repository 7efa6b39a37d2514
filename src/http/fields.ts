/** The types of JSON fields. Each one validates values and describes itself in JSON Schema. */
import { decodeUtf8Strict } from "../base/encoding/bytes.ts";
import { U64_MAX } from "../base/encoding/u64.ts";
import { invalid, quote } from "./problem.ts";

export interface Field<T> {
  readonly schema: object;
  /** Completes the sentence "The field must be". */
  readonly expected: string;
  /** The field is optional if this accepts `undefined`. */
  readonly accepts: (value: unknown) => value is T;
}

export type Fields = Readonly<Record<string, Field<unknown>>>;

export type Values<F extends Fields> = {
  readonly [Name in keyof F]: F[Name] extends Field<infer T> ? T : never;
};

const DECIMAL = /^(0|[1-9][0-9]*)$/;
const DATE_TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/;

export function integer(
  description: string,
  minimum = 0,
  maximum: number = Number.MAX_SAFE_INTEGER,
): Field<number> {
  return {
    schema: { description, type: "integer", minimum, maximum },
    expected: `an integer from ${minimum} to ${maximum}`,
    accepts: (value): value is number => isCount(value) && value >= minimum && value <= maximum,
  };
}

export function text(description: string): Field<string> {
  return {
    schema: { description, type: "string" },
    expected: "a string of well-formed Unicode",
    // UTF-8 would encode all lone surrogates alike, and so merge distinct claims.
    accepts: (value): value is string => typeof value === "string" && value.isWellFormed(),
  };
}

export function flag(description: string): Field<boolean> {
  return {
    schema: { description, type: "boolean" },
    expected: "true or false",
    accepts: (value) => typeof value === "boolean",
  };
}

/** An integer of any size, as a string. */
export function decimal(description: string): Field<string> {
  return {
    schema: { description, type: "string", pattern: DECIMAL.source },
    expected: "a decimal string",
    accepts: (value): value is string => typeof value === "string" && DECIMAL.test(value),
  };
}

/** An unsigned 64-bit integer in a request. */
export function u64(description: string): Field<string | number> {
  const { accepts: isDecimal, schema } = decimal("From 0 to 2^64-1.");
  return {
    schema: { description, oneOf: [schema, integer("Larger values must be strings.").schema] },
    expected: `a decimal string from "0" to "${U64_MAX}", or an integer from 0 to 2^53-1`,
    accepts: (value): value is string | number =>
      isCount(value) || (isDecimal(value) && value.length <= 20 && BigInt(value) <= U64_MAX),
  };
}

/** A point in time in a request. A string needs a zone, so that all nodes read it alike. */
export function time(description: string): Field<string | number> {
  const dateTime = { type: "string", format: "date-time" };
  return {
    schema: { description, oneOf: [dateTime, integer("In ms since 1970.").schema] },
    expected: 'a number of ms since 1970, or a time with a zone such as "2026-01-31T12:00:00Z"',
    accepts: (value): value is string | number =>
      isCount(value) ||
      (typeof value === "string" && DATE_TIME.test(value) && Date.parse(value) >= 0),
  };
}

export function optional<T>(field: Field<T>): Field<T | undefined> {
  return {
    ...field,
    accepts: (value): value is T | undefined => value === undefined || field.accepts(value),
  };
}

/**
 * Parses a body as JSON, whatever its content type, because `curl -d` labels every body as a form.
 * @throws Problem unless it is empty or an object, and has exactly these fields.
 */
export function readBody<F extends Fields>(bytes: Uint8Array, fields: F): Values<F> {
  const body = bytes.length === 0 ? {} : parseJson(bytes);
  // PHP encodes empty options as an empty array.
  if (typeof body !== "object" || body === null || (Array.isArray(body) && body.length > 0))
    throw invalid(`the body must be empty or a JSON object in UTF-8, as in curl -d '{"count":1}'`);
  checkFields(body, fields);
  return body;
}

function parseJson(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(decodeUtf8Strict(bytes) ?? "");
  } catch {
    return undefined;
  }
}

function checkFields<F extends Fields>(body: object, fields: F): asserts body is Values<F> {
  for (const name of Object.keys(body)) {
    if (Object.hasOwn(fields, name)) continue;
    const known = Object.keys(fields).join(", ") || "no fields";
    throw invalid(`unknown field ${quote(name)}: this request takes ${known}`);
  }
  for (const [name, { accepts, expected }] of Object.entries(fields)) {
    const value: unknown = Reflect.get(body, name);
    if (accepts(value)) continue;
    const found = value === undefined ? "missing" : quote(value);
    throw invalid(`${name} must be ${expected}, but is ${found}`);
  }
}

function isCount(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}
