/**
 * What log messages need beyond the shapes of the oracle, and inputs with which a decoder could be
 * misused.
 */
import { runInNewContext } from "node:vm";
import { describe, expect, test } from "vitest";
import {
  boolean,
  bytes,
  createCodec,
  list,
  refined,
  type Shape,
  whole,
} from "../../../../src/lib/base/encoding/shape.ts";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import { fromHex, tryDecode } from "../../../support/decoding.ts";

const range = refined<readonly number[]>(list(whole()), ([from = 0, to = 0]) =>
  from <= to ? undefined : `expected ${from} up to ${to}`,
);

describe("a value that does not fit its shape is neither encoded nor decoded", () => {
  test.each<readonly [string, Shape<unknown>, unknown, string]>([
    ["a number for a boolean", boolean, 1, "expected true or false, got 1"],
    ["nothing for a boolean", boolean, null, "expected true or false, got null"],
    ["a value with a fault", range, [5, 3], "expected 5 up to 3"],
    ["a text for bytes", bytes, "five", 'expected bytes, got "five"'],
    ["nothing for bytes", bytes, undefined, "expected bytes, got undefined"],
    [
      "a list that is too long",
      list(whole(), 2),
      [1, 2, 3],
      "expected a list of at most 2, got a list of 3",
    ],
  ])("%s", (_, shape, value, why) => {
    for (const act of [() => shape.read(value), () => shape.write(value)]) {
      expect(act).toThrow(new OracleError("TSO_WRONG_FORMAT", why));
    }
  });
});

test("a value that fits its shape is decoded as it was encoded", () => {
  const cases: readonly (readonly [Shape<unknown>, unknown])[] = [
    [boolean, true],
    [boolean, false],
    [range, [3, 5]],
    [list(whole(), 2), [1, 2]],
  ];
  for (const [shape, value] of cases) expect(shape.read(shape.write(value))).toEqual(value);
});

test("a Uint8Array of another realm, as in some test runners, is encoded as bytes", () => {
  const codec = createCodec("a list", 1, list(bytes));
  const foreign: Uint8Array = runInNewContext("Uint8Array.of(1, 2, 3)");
  expect(foreign).not.toBeInstanceOf(Uint8Array);
  expect(codec.decode(codec.encode([foreign, Buffer.of(4)]))).toEqual([
    Uint8Array.of(1, 2, 3),
    Uint8Array.of(4),
  ]);
});

test("a list that is too long is refused before its values are decoded", () => {
  const watched: Shape<number> = {
    write: (value) => value,
    read: () => {
      throw new Error("read");
    },
  };
  expect(() => list(watched, 2).read([1, 2, 3])).toThrow("at most 2");
});

test("minus zero is decoded as zero", () => {
  const decoded = createCodec("a number", 1, whole()).decode(fromHex("9201cb8000000000000000"));
  expect(Object.is(decoded, 0)).toBe(true);
});

test("repeated references to one value are refused, because a few bytes could become gigabytes", () => {
  const codec = createCodec<unknown>("a list", 1, list(bytes));
  expect(codec.decode(fromHex("920192 c40107 c40107".replaceAll(" ", "")))).toEqual([
    Uint8Array.of(7),
    Uint8Array.of(7),
  ]);
  expect(
    tryDecode(codec, fromHex("920192 d66900000001 c40107 d67000000001".replaceAll(" ", ""))),
  ).toBeUndefined();
});
