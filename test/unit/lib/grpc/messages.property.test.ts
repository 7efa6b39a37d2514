import { deflateSync, gzipSync } from "node:zlib";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { decompressorOf } from "../../../../src/lib/grpc/core/compression.ts";
import {
  MessageReader,
  ReceiveBudget,
  type Unreadable,
} from "../../../../src/lib/grpc/core/message-reader.ts";
import { decodeDetails, encodeDetails, Status } from "../../../../src/lib/grpc/core/status.ts";
import { property } from "../../../support/property.ts";
import { cutAt } from "../../../support/wire/grpc-octets.ts";
import { prefixed } from "../../../support/wire/grpc-wire.ts";
import { concatenate } from "../../../support/wire/http2-wire.ts";

const MESSAGE_MAX = 5_000;

interface Reading {
  readonly reader: MessageReader;
  readonly budget: ReceiveBudget;
  readonly messages: Uint8Array[];
  read(octets: Uint8Array): Unreadable | undefined;
}

function startReading(encoding = "identity", budgetMax = 100_000): Reading {
  const budget = new ReceiveBudget(budgetMax);
  const reader = new MessageReader({
    messageMax: MESSAGE_MAX,
    budget,
    decompress: decompressorOf(encoding),
    encoding,
  });
  const messages: Uint8Array[] = [];
  return {
    reader,
    budget,
    messages,
    read: (octets) =>
      reader.read(octets, 0, octets.length, (message) => messages.push(message.slice())),
  };
}

const compress = { identity: (octets: Uint8Array) => octets, gzip: gzipSync, deflate: deflateSync };
const anyMessage = fc.oneof(
  fc.uint8Array({ maxLength: 30 }),
  fc.nat(MESSAGE_MAX).map((length) => new Uint8Array(length).fill(length)),
);

property(
  "messages survive a round trip, compressed or not, however they are split",
  fc.property(
    fc.constantFrom("identity", "gzip", "deflate"),
    fc.array(fc.tuple(anyMessage, fc.boolean()), { maxLength: 8 }),
    fc.array(fc.nat(20_000), { maxLength: 12 }),
    (encoding, messages, cuts) => {
      const { reader, budget, messages: read, ...reading } = startReading(encoding);
      const octets = messages.map(([message, isPlain]) =>
        isPlain || encoding === "identity"
          ? prefixed(message)
          : prefixed(compress[encoding](message), 1),
      );
      for (const piece of cutAt(concatenate(octets), cuts)) {
        expect(reading.read(piece)).toBeUndefined();
        expect(budget.used, "no more is held than one message").toBeLessThanOrEqual(
          MESSAGE_MAX + 69,
        );
      }
      expect(read.map((message) => Buffer.from(message).toString("hex"))).toEqual(
        messages.map(([message]) => Buffer.from(message).toString("hex")),
      );
      expect({ isWithin: reader.hasPartialMessage, used: budget.used }).toEqual({
        isWithin: false,
        used: 0,
      });
    },
  ),
);

property(
  "a message that is too large is refused from its prefix, before any of it is held",
  fc.property(fc.integer({ min: MESSAGE_MAX + 1, max: 2 ** 32 - 1 }), fc.nat(5), (length, cut) => {
    const { budget, ...reading } = startReading();
    const octets = prefixed([1, 2, 3], 0, length);
    const problem = reading.read(octets.subarray(0, cut)) ?? reading.read(octets.subarray(cut));
    expect(problem?.code).toBe(Status.RESOURCE_EXHAUSTED);
    expect(budget.used).toBeLessThanOrEqual(64);
  }),
);

property(
  "arbitrary bytes yield messages or an error, and no memory stays reserved",
  fc.property(
    fc.constantFrom("identity", "gzip", "br"),
    fc.array(fc.uint8Array({ maxLength: 20 })),
    (encoding, pieces) => {
      const { reader, budget, ...reading } = startReading(encoding);
      pieces.some((piece) => reading.read(piece) !== undefined);
      reader.close();
      expect(budget.used).toBe(0);
    },
  ),
);

test.each([
  ["gzip", prefixed(gzipSync(new Uint8Array(MESSAGE_MAX)), 1)],
  ["deflate", prefixed(deflateSync(new Uint8Array(MESSAGE_MAX)), 1)],
  ["identity", prefixed(new Uint8Array(MESSAGE_MAX), 0)],
])("a message at the size limit is accepted in the encoding %s", (encoding, octets) => {
  const { messages, ...reading } = startReading(encoding);
  expect(reading.read(octets)).toBeUndefined();
  expect(messages).toHaveLength(1);
});

test.each([
  [
    "above the size limit once decompressed",
    "gzip",
    prefixed(gzipSync(new Uint8Array(MESSAGE_MAX + 1)), 1),
    Status.RESOURCE_EXHAUSTED,
  ],
  [
    "far above the size limit once decompressed",
    "deflate",
    prefixed(deflateSync(new Uint8Array(4_000_000)), 1),
    Status.RESOURCE_EXHAUSTED,
  ],
  ["damaged", "gzip", prefixed([1, 2, 3], 1), Status.INTERNAL],
  ["compressed, without an encoding", "identity", prefixed([1, 2, 3], 1), Status.INTERNAL],
  ["in an encoding that is not known", "br", prefixed([1, 2, 3], 1), Status.UNIMPLEMENTED],
  [
    "in an encoding named like a property of Object.prototype",
    "constructor",
    prefixed([1, 2, 3], 1),
    Status.UNIMPLEMENTED,
  ],
  ["of an unknown kind", "identity", prefixed([1, 2, 3], 2), Status.INTERNAL],
])("a message that is %s is refused", (_, encoding, octets, code) => {
  const { messages, ...reading } = startReading(encoding);
  expect(reading.read(octets)?.code).toBe(code);
  expect(messages).toEqual([]);
});

test("the refusal of a message that is too large has the limit, and the length if it is known", () => {
  const detailsOf = (encoding: string, octets: Uint8Array) =>
    startReading(encoding).read(octets)?.details;
  expect(detailsOf("identity", prefixed([], 0, MESSAGE_MAX + 1))).toBe(
    `message larger than max: ${MESSAGE_MAX + 1} octets, where ${MESSAGE_MAX} are allowed`,
  );
  expect(detailsOf("gzip", prefixed(gzipSync(new Uint8Array(MESSAGE_MAX + 1)), 1))).toBe(
    `message larger than max: more than ${MESSAGE_MAX} octets`,
  );
});

test("partly received messages share a budget", () => {
  const { budget, ...reading } = startReading("identity", 1_000);
  expect(reading.read(prefixed(new Uint8Array(900), 0, 2_000))).toBeUndefined();
  expect(reading.read(new Uint8Array(200))?.code).toBe(Status.RESOURCE_EXHAUSTED);
  expect(budget.used).toBeLessThanOrEqual(1_000);
});

test("a reader that is closed in its message callback stops reading", () => {
  const budget = new ReceiveBudget(1_000);
  const reader = new MessageReader({
    messageMax: 100,
    budget,
    decompress: undefined,
    encoding: "identity",
  });
  const octets = concatenate([prefixed([1]), prefixed([2]), prefixed([3], 0, 50)]);
  const read: number[] = [];
  const onMessage = (message: Uint8Array): void => {
    read.push(...message);
    reader.close();
  };
  expect(reader.read(octets, 0, octets.length, onMessage)).toBeUndefined();
  expect({ read, used: budget.used }).toEqual({ read: [1], used: 0 });
});

property(
  "the details of a status arrive as they were written, in printable ASCII",
  fc.property(fc.string({ unit: "binary" }), (details) => {
    const encoded = encodeDetails(details);
    expect(encoded).toMatch(/^([\x21-\x7e]([\x20-\x7e]*[\x21-\x7e])?)?$/);
    expect(decodeDetails(encoded)).toBe(details);
  }),
);

test.each([
  ["100 % \u{1f600} é\n", "100 %25 %F0%9F%98%80 %C3%A9%0A"],
  [" at the ends ", "%20at the ends%20"],
  ["\ufeff", "%EF%BB%BF"],
])("details %j are encoded as %s", (details, encoded) => {
  expect(encodeDetails(details)).toBe(encoded);
});

test.each([
  ["100%", "100%"],
  ["%zz %4 %e4x", "%zz %4 \ufffdx"],
  ["%c3%a9", "é"],
  ["as octets: \xc3\xa9", "as octets: é"],
])("details with a non-canonical encoding are decoded: %j", (value, details) => {
  expect(decodeDetails(value)).toBe(details);
});
