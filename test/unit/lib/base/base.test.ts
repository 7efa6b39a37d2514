/** Epochs, UTF-8, random numbers, failpoints, invariants, options and errors. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  compareUtf8,
  decodeUtf8Strict,
  encodeUtf8,
} from "../../../../src/lib/base/encoding/bytes.ts";
import { EPOCH_ZERO, epoch, epochFromParts, epochParts } from "../../../../src/lib/base/epoch.ts";
import { ERROR_OUTCOMES, messageOf, OracleError } from "../../../../src/lib/base/errors.ts";
import { armFailpoint, failpoint, failpointsArmed } from "../../../../src/lib/base/failpoints.ts";
import { slot } from "../../../../src/lib/base/ids.ts";
import { InvariantViolation, invariant, unreachable } from "../../../../src/lib/base/invariant.ts";
import { integerOption } from "../../../../src/lib/base/options.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import { property } from "../../../support/property.ts";

const U64_MAX = 2n ** 64n - 1n;
const anyHalf = fc.oneof(fc.bigInt({ min: 0n, max: U64_MAX }), fc.constantFrom(0n, 1n, U64_MAX));

describe("an epoch", () => {
  property(
    "has two 64-bit halves, and the upper one is compared first",
    fc.property(anyHalf, anyHalf, anyHalf, anyHalf, (hi, lo, otherHi, otherLo) => {
      const one = epochFromParts(hi, lo);
      const other = epochFromParts(otherHi, otherLo);
      expect(epochParts(one)).toEqual({ hi, lo });
      expect(one < other).toBe(hi < otherHi || (hi === otherHi && lo < otherLo));
      expect(one === other).toBe(hi === otherHi && lo === otherLo);
    }),
  );

  test("differs from one that has another upper half", () => {
    expect(epochFromParts(1n, 7n)).not.toBe(epochFromParts(2n, 7n));
    expect(epochFromParts(1n, 0n)).toBe(2n ** 64n);
  });

  test("must fit into 128 bits, and each half into 64", () => {
    expect(epoch(2n ** 128n - 1n)).toBe(epochFromParts(U64_MAX, U64_MAX));
    expect(EPOCH_ZERO).toBe(epoch(0n));
    for (const value of [-1n, 2n ** 128n]) expect(() => epoch(value)).toThrow(InvariantViolation);
    for (const half of [-1n, 2n ** 64n]) {
      expect(() => epochFromParts(half, 0n)).toThrow("upper half");
      expect(() => epochFromParts(0n, half)).toThrow("lower half");
    }
  });
});

describe("UTF-8", () => {
  property(
    "encoding and decoding preserve a well-formed string",
    fc.property(fc.string({ unit: "binary" }), (text) => {
      expect(decodeUtf8Strict(encodeUtf8(text))).toBe(text);
      expect(decodeUtf8Strict(encodeUtf8(`\ufeff${text}`)), "a byte order mark is text").toBe(
        `\ufeff${text}`,
      );
    }),
  );

  test.each([
    ["a continuation byte alone", [0x80], [0xc2, 0x80]],
    ["a character cut short", [0xe2, 0x82], [0xe2, 0x82, 0xac]],
    ["a longer form than needed", [0xc0, 0x80], [0xc2, 0x80]],
    ["a surrogate", [0xed, 0xa0, 0x80], [0xed, 0x9f, 0xbf]],
    ["beyond U+10FFFF", [0xf4, 0x90, 0x80, 0x80], [0xf4, 0x8f, 0xbf, 0xbf]],
    ["a byte that never occurs in UTF-8", [0x61, 0xff], [0x61, 0x7f]],
  ])("decoding refuses malformed input: %s", (_, bytes, control) => {
    expect(decodeUtf8Strict(Uint8Array.from(control))).toBe(Buffer.from(control).toString());
    expect(decodeUtf8Strict(Uint8Array.from(bytes))).toBeUndefined();
  });

  property(
    "byte order matches compareUtf8",
    fc.property(
      fc.string({ unit: "binary" }),
      fc.string({ unit: "binary" }),
      fc.string({ unit: "binary" }),
      (start, a, b) => {
        expect(Math.sign(compareUtf8(start + a, start + b))).toBe(
          Buffer.compare(Buffer.from(start + a), Buffer.from(start + b)),
        );
      },
    ),
  );

  test("byte order puts surrogate pairs after all other characters", () => {
    expect(compareUtf8("\u{1f600}", "\uffff")).toBeGreaterThan(0);
  });
});

describe("the random number generator", () => {
  test("gives the same numbers for the same seed, on every machine", () => {
    const random = createPrng(42);
    expect([random.below(1_000), random.below(1_000), random.below(1_000), random.next()]).toEqual([
      601, 448, 852, 0.6697340414393693,
    ]);
    expect(draw(createPrng(7))).toEqual(draw(createPrng(7)));
    expect(draw(createPrng(7))).not.toEqual(draw(createPrng(8)));
  });

  property(
    "stays below its bound, and returns every number below a small one",
    fc.property(fc.nat(), fc.integer({ min: 1, max: 6 }), (seed, bound) => {
      const random = createPrng(seed);
      const seen = new Set(Array.from({ length: 200 }, () => random.below(bound)));
      expect([...seen].sort()).toEqual(Array.from({ length: bound }, (_, value) => value));
    }),
  );

  test("keeps to a given probability, and picks every item", () => {
    const random = createPrng(1);
    const hits = Array.from({ length: 10_000 }, () => random.chance(0.25)).filter(Boolean).length;
    expect(hits).toBeGreaterThan(2_350);
    expect(hits).toBeLessThan(2_650);
    expect(new Set(Array.from({ length: 100 }, () => random.pick(["a", "b", "c"])))).toEqual(
      new Set(["a", "b", "c"]),
    );
  });

  function draw(random: ReturnType<typeof createPrng>): number[] {
    return Array.from({ length: 10 }, () => random.next());
  }
});

describe("a failpoint", () => {
  test("does something only while it is armed", async () => {
    expect([failpoint("journal/before-write"), failpointsArmed()]).toEqual([undefined, false]);
    const disarm = armFailpoint("journal/before-write", () => Promise.reject(new Error("planted")));
    expect(failpointsArmed()).toBe(true);
    expect(failpoint("journal/after-write")).toBeUndefined();
    await expect(failpoint("journal/before-write")).rejects.toThrow("planted");
    disarm();
    expect([failpoint("journal/before-write"), failpointsArmed()]).toEqual([undefined, false]);
  });

  test("can be armed only once at a time, and disarming it leaves others armed", () => {
    const disarm = armFailpoint("journal/before-write", () => undefined);
    const disarmOther = armFailpoint("journal/after-write", () => undefined);
    expect(() => armFailpoint("journal/before-write", () => undefined)).toThrow(InvariantViolation);
    disarm();
    expect(failpointsArmed()).toBe(true);
    disarmOther();
    expect(failpointsArmed()).toBe(false);
  });
});

test("a violated invariant reports its claim and its details, also bigints", () => {
  expect(() => invariant(false, "two is three", { two: 2n })).toThrow(
    'does not hold: two is three {"two":"2"}',
  );
  expect(() => invariant(true, "two is two")).not.toThrow();
  expect(() => unreachable("surprise" as never)).toThrow(
    'every case is handled {"value":"surprise"}',
  );
});

test("a slot is a safe integer from 0", () => {
  expect(slot(0)).toBe(0);
  for (const value of [-1, 1.5, Number.NaN, 2 ** 53]) {
    expect(() => slot(value)).toThrow(InvariantViolation);
  }
});

test("an option outside its range is refused, and the error names option and range", () => {
  expect(integerOption("heartbeatTicks", 3, { from: 1, through: 3 })).toBe(3);
  for (const value of [0, 4, 1.5, Number.NaN]) {
    expect(() => integerOption("heartbeatTicks", value, { from: 1, through: 3 })).toThrow(
      `TSO_INVALID_OPTION: heartbeatTicks ${value} must be a whole number from 1 to 3`,
    );
  }
});

test("an error tells whether the work may still take effect, and its message begins with the code", () => {
  const error = new OracleError("TSO_STORAGE", "the disk is full", { cause: new Error("ENOSPC") });
  expect([error.outcome, error.message, messageOf(error.cause)]).toEqual([
    ERROR_OUTCOMES.TSO_STORAGE,
    "TSO_STORAGE: the disk is full",
    "ENOSPC",
  ]);
  expect(messageOf("no error at all")).toBe("no error at all");
});

test("an error includes all its fields in JSON", () => {
  const error = new OracleError("TSO_LIMIT_REACHED", "key cap 3 reached");
  expect(JSON.parse(JSON.stringify({ error }))).toEqual({
    error: {
      name: "OracleError",
      code: "TSO_LIMIT_REACHED",
      outcome: "not-applied",
      detail: "key cap 3 reached",
    },
  });
});
