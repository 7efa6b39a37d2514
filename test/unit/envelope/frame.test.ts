/**
 * Bytes that different releases exchange: all of them must refuse the same bytes, and stop at the
 * same ones.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  type EntryOutcome,
  entryOutcomeCodec,
  frameCodec,
  PARTS_MAX,
  type Part,
} from "../../../src/envelope/frame.ts";
import { checkDecoder, fromHex, toHex, tryDecode } from "../../support/decoding.ts";
import { anyText } from "../../support/oracle/oracle-values.ts";
import { property } from "../../support/property.ts";

const anyBytes = fc.uint8Array({ maxLength: 300 });
const anyPart: fc.Arbitrary<Part> = fc.record({
  channel: fc.stringMatching(/^[a-z][a-z0-9-]{0,31}$/),
  command: anyBytes,
});
const anyParts = fc.array(anyPart, { minLength: 1, maxLength: PARTS_MAX });
const anyEntryOutcome: fc.Arbitrary<EntryOutcome> = fc.oneof(
  fc.record({
    type: fc.constant("applied" as const),
    results: fc.array(anyBytes, { maxLength: PARTS_MAX }),
  }),
  fc.record({
    type: fc.constant("refused" as const),
    part: fc.nat(PARTS_MAX - 1),
    result: anyBytes,
  }),
  fc.record({ type: fc.constant("malformed" as const), detail: anyText }),
);

property(
  "an entry and its outcome survive encoding and decoding",
  fc.property(anyParts, anyEntryOutcome, (parts, outcome) => {
    expect(frameCodec.decode(frameCodec.encode(parts))).toEqual(parts);
    expect(entryOutcomeCodec.decode(entryOutcomeCodec.encode(outcome))).toEqual(outcome);
  }),
);

property(
  "arbitrary bytes either decode to an entry or are refused",
  fc.property(
    fc.oneof(
      anyBytes,
      anyBytes.map((bytes) => Uint8Array.of(0x92, 1, ...bytes)),
    ),
    (bytes) => {
      checkDecoder(frameCodec, bytes);
      checkDecoder(entryOutcomeCodec, bytes);
    },
  ),
);

test("an entry is the same bytes in every release", () => {
  const bytes = frameCodec.encode([
    { channel: "oracle", command: Uint8Array.of(1, 2) },
    { channel: "app", command: new Uint8Array() },
  ]);
  expect(toHex(bytes)).toBe("92649292c4066f7261636c65c402010292c403617070c400");
});

test.each([
  ["no parts", "926490", "92649192c40161c400"],
  ["17 parts", `9264dc0011${"92c40161c400".repeat(17)}`, `9264dc0010${"92c40161c400".repeat(16)}`],
  ["an invalid channel name", "92649192c40141c400", "92649192c40161c400"],
  ["an empty channel name", "92649192c400c400", "92649192c40161c400"],
])("an entry with %s is malformed, regardless of the known channels", (_, hex, control) => {
  expect(tryDecode(frameCodec, fromHex(control))).toBeDefined();
  expect(tryDecode(frameCodec, fromHex(hex))).toBeUndefined();
  expect(() => frameCodec.decode(fromHex(hex))).toThrow("an entry of an envelope is malformed");
});
