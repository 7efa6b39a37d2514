import fc from "fast-check";
import { expect, test } from "vitest";
import {
  hashOfAscii,
  hashOfOctets,
  hashOfText,
  hashOfUtf8,
} from "../../../src/base/collections/hash.ts";
import { encodeUtf8 } from "../../../src/base/encoding/bytes.ts";
import { viewOf } from "../../../src/base/encoding/octets.ts";
import { property } from "../../support/property.ts";

property(
  "a text has the hash of its octets, wherever these are",
  fc.property(
    fc.oneof(fc.string(), fc.string({ unit: "binary", maxLength: 256, size: "max" })),
    (text) => {
      const octets = encodeUtf8(`é${text}é`);
      expect(hashOfOctets(viewOf(octets), 2, octets.length - 2)).toBe(hashOfUtf8(text));
    },
  ),
);

const ascii = fc.string({ unit: "binary-ascii", maxLength: 20 });

property(
  "as ASCII they have the same hash, or none",
  fc.property(ascii, fc.constantFrom("", "é"), ascii, (before, other, after) => {
    const text = before + other + after;
    const octets = encodeUtf8(`é${text}é`);
    expect(hashOfAscii(viewOf(octets), 2, octets.length - 2)).toBe(
      other === "" ? hashOfUtf8(text) : undefined,
    );
  }),
);

test("a text of more than 1,024 octets has the hash of these", () => {
  expect(hashOfUtf8("é".repeat(513))).toBe(hashOfUtf8("é".repeat(512)));
  expect(hashOfUtf8("é".repeat(512))).not.toBe(hashOfUtf8(`${"é".repeat(511)}è`));
});

test.each<[string, (number: number) => string]>([
  ["a number at the end", (number) => `order-${number}`],
  ["a number within", (number) => `INV${`${number}`.padStart(8, "0")}/2026`],
  ["a number in base 16", (number) => `orde-${number.toString(16).padStart(7, "0")}`],
  [
    "wide characters",
    (number) => `注文${String.fromCharCode(0x4e00 + (number % 900), number / 900)}`,
  ],
])("texts with %s share a hash about as seldom as random ones", (_, textOf) => {
  for (const hashOf of [hashOfText, hashOfUtf8]) {
    const hashes = Array.from({ length: 200_000 }, (_, number) => hashOf(textOf(number)));
    expect(hashes.length - new Set(hashes).size).toBeLessThan(25); // 5 are to be expected
  }
});
