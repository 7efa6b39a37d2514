/** The files of Rust tsoracle: `state`, `dense` and `leases`. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { crc32c } from "../../../../src/lib/disk/crc32c.ts";
import {
  decodeDense,
  decodeLeases,
  decodeState,
} from "../../../../src/oracle/drivers/rust/format.ts";
import {
  convertRustState,
  HIGH_WATER_MIN,
  type RustLease,
} from "../../../../src/oracle/drivers/rust/state.ts";
import { PHYSICAL_MS_MAX } from "../../../../src/oracle/rules/timestamp.ts";
import {
  denseFile,
  leasesFile,
  stateFile,
  withChecksum,
} from "../../../support/oracle/original-server.ts";
import { property } from "../../../support/property.ts";

const hex = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, "hex"));
const LEASE: RustLease = {
  id: 100,
  holder: Uint8Array.of(0, 255),
  holderEpoch: 3n,
  ttlMs: 5_000,
  bound: 200,
  expiresAtMs: 6_000,
  isSuperseded: true,
};

test("the checksum is CRC-32C", () => {
  expect(crc32c(new TextEncoder().encode("123456789"))).toBe(0xe3069283);
});

describe("reads the files that Rust tsoracle writes", () => {
  test("state", () => {
    expect(decodeState("state", hex("54534f5201f4010000000000005ef91852"))).toBe(500);
  });

  test.each([
    ["54534f44011027000000000000000000006e704459", []],
    [
      "54534f440110270000000000000100000006006f72646572730700000000000000f4f8669f",
      [["orders", 7n] as const],
    ],
  ])("dense %s", (file, next) => {
    expect(decodeDense("dense", hex(file))).toEqual({ maxKeys: 10_000n, next: new Map(next) });
    expect(denseFile(next)).toEqual(hex(file));
  });

  test.each([
    ["54534f4f010000000078dff47d", []],
    [
      "54534f4f01010000006400000000000000020000ff03000000000000008813000000000000c800000000000000701700000000000001ae1efcd4",
      [LEASE],
    ],
  ])("leases %s", (file, leases) => {
    expect(decodeLeases("leases", hex(file))).toEqual(leases);
    expect(leasesFile(leases)).toEqual(hex(file));
  });
});

const u64 = fc.bigInt({ min: 0n, max: 0xffff_ffff_ffff_ffffn });
const ms = fc.integer({ min: 1, max: PHYSICAL_MS_MAX });
const keys = fc
  .string({ unit: "binary", minLength: 1, maxLength: 40 })
  .filter((key) => Buffer.byteLength(key) <= 128);
const sequences = fc.uniqueArray(fc.tuple(keys, u64), { selector: ([key]) => key, maxLength: 30 });
const leases = fc.uniqueArray(
  fc
    .record({
      id: ms,
      holder: fc.uint8Array({ minLength: 1, maxLength: 128 }),
      holderEpoch: u64,
      ttlMs: ms,
      bound: ms,
      expiresAtMs: ms,
      isSuperseded: fc.boolean(),
    })
    .map((lease) => ({ ...lease, bound: Math.max(lease.id, lease.bound) })),
  { selector: ({ id }) => id, maxLength: 10 },
);
const anyFile = fc.oneof(
  fc.tuple(fc.constant("state"), ms.map(stateFile)),
  fc.tuple(
    fc.constant("dense"),
    sequences.map((next) => denseFile(next)),
  ),
  fc.tuple(fc.constant("leases"), leases.map(leasesFile)),
);
const decodeAny = (name: string, bytes: Uint8Array): unknown => {
  if (name === "state") return decodeState(name, bytes);
  if (name === "dense") return decodeDense(name, bytes);
  return decodeLeases(name, bytes);
};

property(
  "sequences and leases of Rust tsoracle are read as it wrote them",
  fc.property(sequences, leases, (next, held) => {
    expect(decodeDense("dense", denseFile(next)).next).toEqual(new Map(next));
    expect(decodeLeases("leases", leasesFile(held))).toEqual([...held].sort((a, b) => a.id - b.id));
  }),
);

property(
  "a truncated, extended or altered file of Rust tsoracle is refused, with its name and an offset",
  fc.property(anyFile, fc.nat(), fc.integer({ min: 1, max: 255 }), ([name, file], drawn, bits) => {
    const at = drawn % file.length;
    const flipped = file.slice();
    flipped[at] = (flipped[at] ?? 0) ^ bits;
    for (const bytes of [
      flipped,
      file.subarray(0, at),
      Buffer.concat([file, Uint8Array.of(bits)]),
    ]) {
      expect(() => decodeAny(name, bytes)).toThrow(
        new RegExp(`^TSO_STORAGE: ${name} at byte \\d+: `),
      );
    }
  }),
);

test.each([
  ["state", "54534f5202f401000000000000", /^TSO_WRONG_FORMAT: state uses Rust tsoracle format 2/],
  [
    "state",
    "54534f5201f4010000000000005a",
    /^TSO_STORAGE: state at byte 13: 1 unexpected bytes follow/,
  ],
  [
    "state",
    "54534f52010000000000400000",
    /^TSO_STORAGE: state at byte 5: the high water, 7036.* ms/,
  ],
  [
    "dense",
    "54534f4401102700000000000002000000",
    /^TSO_STORAGE: dense at byte 17: a field is truncated/,
  ],
  [
    "dense",
    "54534f44011027000000000000010000000000",
    /^TSO_STORAGE: dense at byte 17: a key has 0/,
  ],
  ["leases", "54534f4f01ffffffff", /^TSO_STORAGE: leases at byte 9: a field is truncated/],
])("%s with a good checksum and an impossible content is refused: %s", (name, bytes, reason) => {
  expect(() => decodeAny(name, withChecksum(hex(bytes)))).toThrow(reason);
});

describe("the state that is converted from those files", () => {
  const state = { highWater: 150, sequences: { maxKeys: 10_000n, next: new Map() } };

  test("no timestamp up to the bound of any lease is granted again", () => {
    const bound = HIGH_WATER_MIN + 200;
    const highWater = HIGH_WATER_MIN + 150;
    const tables = convertRustState({ ...state, highWater, leases: [{ ...LEASE, bound }] }, 1_000);
    expect(tables.highWater).toBe(bound);
  });

  test("a lease that expired in Rust tsoracle stays expired, and others keep at most their ttl", () => {
    const later = { ...LEASE, id: 300, bound: 300, expiresAtMs: 9_000, holderEpoch: 4n };
    const tables = convertRustState(
      { ...state, leases: [LEASE, { ...later, isSuperseded: false }] },
      7_000,
    );
    expect([...tables.leases()]).toMatchObject([{ id: 300, supersededBy: undefined }]);
    expect(tables.clock).toBe(6_000);
  });

  test("a superseded lease was superseded by the highest epoch of its holder", () => {
    const next = { ...LEASE, id: 300, bound: 300, holderEpoch: 9n, isSuperseded: false };
    const tables = convertRustState({ ...state, leases: [LEASE, next] }, 2_000);
    expect(tables.lease(100)?.supersededBy).toBe(9n);
    expect(tables.leaseOf(LEASE.holder)?.id).toBe(300);
  });

  test("a wall clock that is far ahead is not recorded", () => {
    expect(convertRustState({ ...state, leases: [LEASE] }, PHYSICAL_MS_MAX).clock).toBe(6_000);
  });
});
