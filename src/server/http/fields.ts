/**
 * The types of JSON fields. Each one validates values and describes itself in JSON Schema. A schema
 * names one type even if the field accepts two, because client generators mishandle unions.
 */
import { decodeText } from "../../lib/base/encoding/text-file.ts";
import { U64_MAX } from "../../lib/base/encoding/u64.ts";
import { parseTime } from "../../lib/base/time.ts";
import { DEFAULT_LIMITS, LIMIT_RANGES } from "../../oracle/rules/limits.ts";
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

export const U64_DIGITS = 20;
const DECIMAL = /^(0|[1-9][0-9]*)$/;

export function integer(
  description: string,
  minimum = 0,
  maximum: number = Number.MAX_SAFE_INTEGER,
): Field<number> {
  return {
    schema: { description, type: "integer", format: "int64", minimum, maximum },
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

/** Adds to the schema of a string the limits on its length that a later check enforces. */
export function withLength<T>(field: Field<T>, minLength: number, maxLength: number): Field<T> {
  return { ...field, schema: { ...field.schema, minLength, maxLength } };
}

/** A key or a holder, whose maximum length depends on the server's configuration. */
export function limitedName(
  description: string,
  limit: "maxKeyBytes" | "maxHolderBytes",
): Field<string> {
  const length = `At most ${DEFAULT_LIMITS[limit]} bytes of UTF-8, unless the server sets ${limit}.`;
  return withLength(text(`${description} ${length}`), 1, LIMIT_RANGES[limit].through);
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
  const { accepts: isDecimal, schema } = decimal(`${description} At most 2^64-1.`);
  return {
    schema: { ...schema, maxLength: U64_DIGITS },
    expected: `a decimal string from "0" to "${U64_MAX}", or an integer from 0 to 2^53-1`,
    accepts: (value): value is string | number =>
      isCount(value) ||
      (isDecimal(value) && value.length <= U64_DIGITS && BigInt(value) <= U64_MAX),
  };
}

/** A point in time in a request. A string needs a zone, so that all nodes read it alike. */
export function time(description: string): Field<string | number> {
  return {
    schema: { description, type: "string", format: "date-time" },
    expected:
      'a number of ms since 1970, or a valid time with a zone such as "2026-01-31T12:00:00Z"',
    accepts: (value): value is string | number =>
      isCount(value) || (typeof value === "string" && toUnixMs(value) >= 0),
  };
}

/** Converts a time with a zone to ms since 1970. Returns NaN if it is invalid. */
export function toUnixMs(value: string): number {
  const parsed = parseTime(value);
  return parsed.status === "instant" ? parsed.ms : Number.NaN;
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
  const body = parseJson(bytes);
  // PHP encodes empty options as an empty array.
  if (typeof body !== "object" || body === null || (Array.isArray(body) && body.length > 0)) {
    throw invalid(`the body must be empty or a JSON object, as in curl -d '{"count":1}'`);
  }
  checkFields(body, fields);
  return body;
}

function parseJson(bytes: Uint8Array): unknown {
  const json = decodeText("the body", bytes, { createError: invalid });
  if (json === "") return {};
  try {
    // Generated Go clients send an omitted body as `null`.
    return JSON.parse(json) ?? {};
  } catch {
    return undefined;
  }
}

/** @throws Problem unless the body has exactly these fields. */
export function checkFields<F extends Fields>(body: object, fields: F): asserts body is Values<F> {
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
