/**
 * The inverse of `format.ts`. It refuses any text that it could not read without a loss or a guess.
 */
import { formatNumber, isImprecise } from "../../lib/base/encoding/json-numbers.ts";
import { readStrictJson } from "../../lib/base/encoding/strict-json.ts";
import { DEPTH_MAX } from "../../lib/base/encoding/unpack.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { parseTime } from "../../lib/base/time.ts";

export const JSON_BYTES_MAX = 1024 * 1024;
/** The highest number of digits that `toExponential` can produce. */
const DIGITS_MAX = 101;
const SPECIAL_NUMBERS: readonly string[] = ["-0", "Infinity", "-Infinity", "NaN"];

interface Tag {
  readonly example: string;
  /** Returns `undefined` if the content is malformed. */
  readonly read: (content: unknown) => { readonly value: unknown } | undefined;
  /** Returns why a text is malformed, where the example does not show that. */
  readonly explain?: (text: string) => string;
}

const TAGS = new Map<string, Tag>([
  [
    "$undefined",
    { example: "true", read: (content) => (content === true ? { value: undefined } : undefined) },
  ],
  [
    "$bigint",
    textTag('"42", with at most 20 digits', (text) =>
      /^(0|-?[1-9]\d{0,19})$/.test(text) ? BigInt(text) : undefined,
    ),
  ],
  [
    "$number",
    textTag('"Infinity"', (text) => (SPECIAL_NUMBERS.includes(text) ? Number(text) : undefined)),
  ],
  ["$date", { ...textTag('"2027-01-31T09:30:00.000Z"', readDate), explain: explainDate }],
  ["$bytes", textTag('"AQI=", in padded base64', readBytes)],
]);

/**
 * @param what identifies the text in error messages
 * @throws OracleError TSO_INVALID_ARGUMENT
 */
export function parseValue(what: string, text: string): unknown {
  const bytes = Buffer.byteLength(text);
  if (bytes > JSON_BYTES_MAX) {
    throw malformed(what, `it has ${bytes} bytes, but the limit is ${JSON_BYTES_MAX}`);
  }
  const tagged = readStrictJson(text, {
    // A tag and the body of an HTTP request each add a level. `encodeValue` has the exact limit.
    depthMax: DEPTH_MAX + 2,
    tooDeep: `values are nested more than ${DEPTH_MAX} levels deep`,
    describeRepeat: (name) => `the field ${quote(name)} appears twice`,
    findNumberProblem,
    createError: (problem, place) => malformed(what, `${place}: ${problem}`),
  });
  return untag(what, tagged);
}

function untag(what: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map((each) => untag(what, each));
  const entries = Object.entries(value);
  const fields: Record<string, unknown> = {};
  for (const [name, content] of entries) {
    if (name === "__proto__") throw malformed(what, 'a field cannot be named "__proto__"');
    if (/^\$(?!\$)/.test(name)) return readTag(what, name, content, entries.length);
    fields[name.startsWith("$") ? name.slice(1) : name] = untag(what, content);
  }
  return fields;
}

function readTag(what: string, name: string, content: unknown, fieldCount: number): unknown {
  const tag = TAGS.get(name);
  if (tag === undefined) {
    throw malformed(
      what,
      `${quote(name)} is not one of the tags ${[...TAGS.keys()].join(", ")}. If it is the name of a field, double its first $`,
    );
  }
  if (fieldCount > 1) throw malformed(what, `the tag ${name} must be the only field of its object`);
  const read = tag.read(content);
  if (read !== undefined) return read.value;
  const needed = `the tag ${name} needs a value such as ${tag.example}`;
  if (typeof content !== "string") throw malformed(what, needed);
  const reason = tag.explain === undefined ? "" : `: ${tag.explain(content)}`;
  throw malformed(what, `${needed}, but has ${quote(content)}${reason}`);
}

function textTag(example: string, convert: (text: string) => unknown): Tag {
  const read: Tag["read"] = (content) => {
    const value = typeof content === "string" ? convert(content) : undefined;
    return value === undefined ? undefined : { value };
  };
  return { example, read };
}

function readDate(text: string): Date | undefined {
  const time = parseTime(text);
  return time.status === "instant" && time.isExact ? new Date(time.ms) : undefined;
}

function explainDate(text: string): string {
  const time = parseTime(text);
  if (time.status !== "instant") return time.problem;
  return "a Date has whole milliseconds and no leap seconds, so round the time, or send it as a string";
}

/** Reads padded base64. `Buffer` alone would skip whatever is not base64. */
function readBytes(text: string): Uint8Array | undefined {
  const bytes = Buffer.from(text, "base64");
  return bytes.toString("base64") === text ? new Uint8Array(bytes) : undefined;
}

/**
 * Accepts a number only if printing it again can give the same digits. Beyond 2^53, it needs an
 * exponent. A few such integers do survive, but accepting them would let IDs fail at random.
 */
function findNumberProblem(literal: string, value: number): string | undefined {
  if (literal === formatNumber(value)) return undefined;
  if (isImprecise(value) && !/e/i.test(literal)) {
    const digits = /^-?\d{1,20}$/.test(literal) ? literal : "42";
    return `the number ${shorten(literal)} is beyond 2^53, where integers would be rounded. Send it as {"$bigint":"${digits}"} or as a string, or with an exponent if it is approximate`;
  }
  const digits = findDigits(literal);
  if (Number.isFinite(value) && digits.length <= DIGITS_MAX) {
    if (digits === findDigits(String(value))) return undefined;
    if (digits === findDigits(value.toExponential(digits.length - 1))) return undefined;
  }
  return `the number ${shorten(literal)} would be rounded to ${value}. Send it as a string, or an integer as {"$bigint":"42"}`;
}

/** Returns the significant digits of a number. */
function findDigits(literal: string): string {
  const [mantissa = ""] = literal.split(/e/i);
  return /[1-9](?:\d*[1-9])?/.exec(mantissa.replace(".", ""))?.[0] ?? "";
}

function malformed(what: string, problem: string): OracleError {
  return new OracleError("TSO_INVALID_ARGUMENT", `${what} is malformed: ${problem}`);
}

function quote(text: string): string {
  return JSON.stringify(shorten(text));
}

function shorten(text: string): string {
  return text.length > 80 ? `${text.slice(0, 80)}...` : text;
}
