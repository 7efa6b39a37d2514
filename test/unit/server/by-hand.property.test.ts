/** The messages that are encoded and decoded by hand, compared with the generated code. */
import * as fc from "fast-check";
import { expect } from "vitest";
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { epoch, epochParts } from "../../../src/lib/base/epoch.ts";
import {
  GetSeqRequest,
  GetTsRequest,
  GetTsResponse,
} from "../../../src/lib/gen/tsoracle/v1/tso.ts";
import {
  GRANT_COUNT_MAX,
  LOGICAL_MAX,
  PHYSICAL_MS_MAX,
} from "../../../src/oracle/rules/timestamp.ts";
import { readGetSeq } from "../../../src/server/rpc/get-seq.ts";
import { AnswerWriter, readGetTs } from "../../../src/server/rpc/get-ts.ts";
import { strictly } from "../../../src/server/rpc/request.ts";
import { property } from "../../support/property.ts";

/** 32-bit varints of every length, some with redundant bytes at the end. */
const number = fc
  .tuple(fc.nat({ max: 32 }), fc.nat({ max: 0xffff_ffff }), fc.nat({ max: 2 }))
  .map(([bits, any, needless]) => varint(any % 2 ** bits, needless));
const byte = fc.oneof(
  fc.constantFrom(0x00, 0x08, 0x0a, 0x10, 0x7f, 0x80, 0xff),
  fc.nat({ max: 255 }),
);
/** Messages with bytes inserted or replaced, and arbitrary bytes. */
const damaged = (usual: fc.Arbitrary<readonly number[]>) =>
  fc.oneof(
    usual,
    fc
      .tuple(usual, fc.nat({ max: 140 }), fc.nat({ max: 2 }), fc.array(byte, { maxLength: 3 }))
      .map(([bytes, at, replaced, by]) =>
        bytes.toSpliced(at % (bytes.length + 1), replaced, ...by),
      ),
    fc.array(byte, { maxLength: 8 }),
  );

const readAnyGetTs = strictly(GetTsRequest);

property(
  "requests for timestamps are decoded as by the generated code, valid or not",
  fc.property(damaged(number.map((bytes) => [0x08, ...bytes])), (bytes) => {
    expect(readGetTs(Uint8Array.from(bytes))).toEqual(readAnyGetTs(Uint8Array.from(bytes)));
  }),
);

const readAnyGetSeq = strictly(GetSeqRequest);
/** Some keys consist of the byte that is the tag of a count. */
const text = fc
  .oneof(
    fc.string({ maxLength: 140 }),
    fc.string({ unit: "binary", maxLength: 70 }),
    fc.string({ unit: fc.constantFrom("\u0010", "k"), minLength: 120, maxLength: 140 }),
  )
  .map((key) => [...encodeUtf8(key)]);
const getSeq = fc
  .tuple(text, fc.option(number))
  .map(([key, count]) => [
    0x0a,
    ...varint(key.length, 0),
    ...key,
    ...(count === null ? [] : [0x10, ...count]),
  ]);

property(
  "requests for blocks are decoded as by the generated code, valid or not",
  fc.property(damaged(getSeq), (bytes) => {
    expect(readGetSeq(Uint8Array.from(bytes))).toEqual(readAnyGetSeq(Uint8Array.from(bytes)));
  }),
);

/** Generates integers of every bit length, capped at `max`. */
const upTo = (max: number) =>
  fc
    .tuple(fc.nat({ max: 53 }), fc.maxSafeNat())
    .map(([bits, any]) => Math.min(any % 2 ** bits, max));
const epochLists = fc.array(
  fc
    .bigInt({ min: 0n, max: 2n ** 128n - 1n })
    .chain((any) => fc.constantFrom(any, any >> 64n, any >> 120n)),
  { minLength: 1 },
);

property(
  "answers with timestamps are encoded as by the generated code, in one epoch after another",
  fc.property(
    epochLists,
    fc.array(fc.tuple(upTo(PHYSICAL_MS_MAX), upTo(LOGICAL_MAX), upTo(GRANT_COUNT_MAX - 1)), {
      minLength: 1,
    }),
    (epochs, grants) => {
      const writer = new AnswerWriter();
      for (const leadership of epochs.map((value) => ({ epoch: epoch(value) }))) {
        const { hi, lo } = epochParts(leadership.epoch);
        for (const [physicalMs, logicalStart, below] of grants) {
          const grant = { physicalMs, logicalStart, count: below + 1 };
          const expected = GetTsResponse.encode({
            ...grant,
            physicalMs: BigInt(physicalMs),
            epochHi: hi,
            epochLo: lo,
          }).finish();
          expect(new Uint8Array(writer.write(grant, leadership))).toEqual(expected);
        }
      }
    },
  ),
);

function varint(value: number, needless: number): readonly number[] {
  const bytes: number[] = [];
  for (let rest = value; rest >= 0x80; rest = Math.floor(rest / 0x80)) {
    bytes.push((rest % 0x80) | 0x80);
  }
  bytes.push(Math.floor(value / 0x80 ** bytes.length));
  return needless === 0
    ? bytes
    : [...bytes.map((each) => each | 0x80), ...Array<number>(needless - 1).fill(0x80), 0];
}
