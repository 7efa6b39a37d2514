import { isUtf8 as isUtf8OfNode } from "node:buffer";
import fc from "fast-check";
import { expect, test } from "vitest";
import { encodeUtf8 } from "../../../src/base/encoding/bytes.ts";
import { viewOf } from "../../../src/base/encoding/octets.ts";
import { copyUtf8, isUtf8, textOfUtf8 } from "../../../src/base/encoding/utf8.ts";
import { property } from "../../support/property.ts";

/** On both sides of every bound that UTF-8 has. */
const BOUNDS = [
  ...[0x00, 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0, 0xc1, 0xc2, 0xdf],
  ...[0xe0, 0xe1, 0xec, 0xed, 0xee, 0xef, 0xf0, 0xf1, 0xf4, 0xf5, 0xf7, 0xf8, 0xff],
];

test("up to four octets are UTF-8 exactly where Node says so", () => {
  const octets = new Uint8Array(4);
  const view = viewOf(octets);
  const differing: string[] = [];
  for (let number = 0; number < BOUNDS.length ** 4; number++) {
    for (let at = 0; at < 4; at++)
      octets[at] = BOUNDS[Math.floor(number / BOUNDS.length ** at) % BOUNDS.length] ?? 0;
    for (let end = 1; end <= 4; end++)
      if (isUtf8(view, 0, end) !== isUtf8OfNode(octets.subarray(0, end)))
        differing.push(Buffer.from(octets.subarray(0, end)).toString("hex"));
  }
  expect(differing.slice(0, 10)).toEqual([]);
});

const text = fc.oneof(fc.string(), fc.string({ unit: "binary" }), fc.constant("\ufeffa"));
const octets = fc
  .array(
    fc.oneof(
      { weight: 4, arbitrary: text.map((each) => [...encodeUtf8(each)]) },
      fc.array(fc.constantFrom(...BOUNDS), { maxLength: 2 }),
      fc.constant([0xf0, 0x7f]), // the end of a NaN that a processor may change
    ),
    { maxLength: 4 },
  )
  .map((parts) => Uint8Array.from(parts.flat()));

property(
  "a part of some octets is judged by itself, and is copied as it is or stays malformed",
  fc.property(octets, fc.nat({ max: 3 }), fc.nat({ max: 3 }), (all, before, after) => {
    const from = Math.min(before, all.length);
    const end = Math.max(from, all.length - after);
    const part = all.slice(from, end);
    expect(isUtf8(viewOf(all), from, end)).toBe(isUtf8OfNode(part));
    const copy = new Uint8Array(part.length);
    expect(copyUtf8(viewOf(all), from, part.length, viewOf(copy), 0)).toBe(part.length);
    if (isUtf8OfNode(part)) expect(copy).toEqual(part);
    else expect(isUtf8OfNode(copy)).toBe(false);
  }),
  { runs: 1_000 },
);

property(
  "a text is read as it was written, also with a byte order mark",
  fc.property(text, (each) => {
    expect(textOfUtf8(encodeUtf8(each))).toBe(each);
  }),
);
