/** The lossless JSON of exports and of calls from other languages. */
import { deepStrictEqual } from "node:assert";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { formatValue } from "../../../src/machine/json/format.ts";
import { JSON_BYTES_MAX, parseValue } from "../../../src/machine/json/parse.ts";
import { property } from "../../support/property.ts";

const parse = (text: string) => parseValue("the input", text);
const name = fc.oneof(
  // No row can have a field named `__proto__`.
  fc.string({ unit: "binary" }).filter((text) => text !== "__proto__"),
  fc.constantFrom("$", "$$", "$date", "$$bigint", "constructor", "toJSON", "7"),
);
const { value } = fc.letrec((tie) => ({
  value: fc.oneof(
    { maxDepth: 4 },
    fc.constantFrom(null, undefined, true, false, -0, 2 ** 60, 2 ** -44),
    fc.double(),
    fc.bigInt(-(2n ** 63n), 2n ** 64n - 1n),
    name,
    fc.date({ noInvalidDate: true }),
    fc.uint8Array(),
    fc.array(tie("value")),
    fc.array(fc.tuple(name, tie("value"))).map(Object.fromEntries),
  ),
}));

property(
  "parsing a formatted value returns that value",
  fc.property(value, (each) => deepStrictEqual(parse(formatValue(each)), each)),
  { runs: 2_000 },
);

property(
  "an integer keeps its digits, or is refused with an error that suggests a lossless form",
  fc.property(fc.bigInt(-(2n ** 63n), 2n ** 63n), fc.bigInt(0n, 12n), (bits, shift) => {
    const integer = bits >> shift;
    // The last two are a double's exact digits, and those that JavaScript prints for it.
    for (const text of [`${integer}`, `${BigInt(Number(integer))}`, `${Number(integer)}`]) {
      const isSafe = BigInt(text) >= -(2n ** 53n) && BigInt(text) <= 2n ** 53n;
      const accepted = isSafe ? text : `{"$bigint":"${text}"}`;
      if (!isSafe) expect(() => parse(text)).toThrow(accepted);
      expect(formatValue(parse(accepted))).toBe(accepted);
    }
  }),
);

test("2^53 keeps the digits that exports of earlier releases have", () => {
  const text = "[9007199254740992,-9007199254740992]";
  expect(formatValue(parse(text))).toBe(text);
});

test("a large double is written with an exponent, and digits in a string are left alone", () => {
  const text = '\\":1152921504606847000';
  expect(formatValue([text, -(2 ** 60), 2 ** 53 - 1, 0.1 + 0.2])).toBe(
    `[${JSON.stringify(text)},-1.152921504606847e+18,9007199254740991,0.30000000000000004]`,
  );
});

test.each([
  ["0.10000000000000001", 0.1],
  ["1.50E+2", 150],
  ["0.000", 0],
  ["1.79e+18", 1.79e18],
  ["[1]\r\n", [1]],
  ['{"$date":"2027-01-31T10:30:00.120000+01:00"}', new Date("2027-01-31T09:30:00.120Z")],
  ['{"$date":"2027-01-31T09:30:00.12Z"}', new Date("2027-01-31T09:30:00.120Z")],
  ['{"$date":"2027-01-31T09:30:00Z"}', new Date("2027-01-31T09:30:00Z")],
])("%s, as other languages write it, is accepted", (text, expected) => {
  expect(parse(text)).toEqual(expected);
});

test("a tag may be inside the deepest value that can be stored", () => {
  const text = `${"[".repeat(64)}{"$bigint":"1"}${"]".repeat(64)}`;
  expect(formatValue(parse(text))).toBe(text);
});

test.each([
  ["", "expected a value"],
  ["[1,]", "line 1, column 4"],
  ["1 2", "expected the end"],
  ['{"a":1,"\\u0061":2}', 'the field "a" appears twice'],
  ['[{"__proto__":{}}]', "__proto__"],
  ["9007199254740993", '{"$bigint":"9007199254740993"}'],
  ["9.007199254740993e15", "rounded to 9007199254740992"],
  ["1790000000000000260.0", "rounded"],
  ["9007199254740993.0", "rounded"],
  ["12345678901234567.89", "rounded"],
  ["1e999", "rounded to Infinity"],
  ["1e-999", "rounded to 0"],
  ['{"$ref":1}', "double its first $"],
  ['{"a":1,"$bigint":"1"}', "only field"],
  ['{"$bigint":1}', "$bigint needs"],
  ['{"$bigint":"0x10"}', "$bigint needs"],
  ['{"$bigint":""}', "$bigint needs"],
  ['{"$number":"1"}', "$number needs"],
  ['{"$undefined":false}', "$undefined needs"],
  ['{"$date":"2027-02-30T00:00:00.000Z"}', "$date needs"],
  ['{"$date":"2027-01-31T09:30:00"}', "no zone"],
  ['{"$date":"2027-01-31T09:30:00.123456+00:00"}', "whole milliseconds"],
  ['{"$bytes":"A!QI="}', "$bytes needs"],
])("%s is refused", (text, problem) => {
  const message = expect.stringContaining(problem);
  expect(() => parse(text)).toThrow(
    expect.objectContaining({ code: "TSO_INVALID_ARGUMENT", message }),
  );
});

test.each([
  ["oversized", `"${"é".repeat(JSON_BYTES_MAX / 2)}"`, `the limit is ${JSON_BYTES_MAX}`],
  ["deep", "[".repeat(JSON_BYTES_MAX), "nested more than 64"],
  ["unterminated", `"${"\\n".repeat(JSON_BYTES_MAX / 2 - 1)}`, "expected a value"],
  ["long numeric", `1${"0".repeat(JSON_BYTES_MAX - 1)}`, "rounded"],
])("%s text is refused", (_, text, problem) => {
  expect(() => parse(text)).toThrow(problem);
});
