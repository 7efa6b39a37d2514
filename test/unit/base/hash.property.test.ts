import fc from "fast-check";
import { expect, test } from "vitest";
import { encodeUtf8 } from "../../../src/base/bytes.ts";
import { hashOfAscii, hashOfText } from "../../../src/base/hash.ts";
import { viewOf } from "../../../src/base/octets.ts";
import { property } from "../../support/property.ts";

const ascii = fc.string({ unit: "binary-ascii", maxLength: 20 });

property(
  "the octets of a text have its hash if it is ASCII, and none otherwise",
  fc.property(ascii, fc.constantFrom("", "é"), ascii, (before, other, after) => {
    const text = before + other + after;
    const octets = encodeUtf8(`é${text}é`);
    expect(hashOfAscii(viewOf(octets), 2, octets.length - 2)).toBe(
      other === "" ? hashOfText(text) : undefined,
    );
  }),
);

test.each<[string, (number: number) => string]>([
  ["a number at the end", (number) => `order-${number}`],
  ["a number within", (number) => `INV${`${number}`.padStart(8, "0")}/2026`],
  ["a number in base 16", (number) => `orde-${number.toString(16).padStart(7, "0")}`],
  [
    "wide characters",
    (number) => `注文${String.fromCharCode(0x4e00 + (number % 900), number / 900)}`,
  ],
])("texts with %s share a hash about as seldom as random ones", (_, textOf) => {
  const hashes = Array.from({ length: 200_000 }, (_, number) => hashOfText(textOf(number)));
  expect(hashes.length - new Set(hashes).size).toBeLessThan(25); // 5 are to be expected
});
