/** The receipt of a stopped Rust tsoracle server. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { decodeReceipt } from "../../../src/recovery/rust/export-receipt.ts";
import { property } from "../../support/property.ts";

const LEASE = {
  lease_id: 100,
  holder_hex: "00ff",
  holder_epoch: 3,
  ttl_ms: 5_000,
  ts_upper_bound_physical_ms: 200,
  expires_at_unix_ms: 6_000,
  superseded: true,
};
const RECEIPT = {
  schema: "tsoracle.stopped-file-state",
  schema_version: 1,
  producer: { name: "tsoracle-driver-file", version: "2.4.0" },
  driver: "file",
  epoch: 0,
  committed_reservation_high_water_physical_ms: 500,
  leases: [LEASE],
  dense_next_unallocated: { orders: 7 },
  dense_cardinality_cap: 10_000,
};

test("a receipt reports what was granted", () => {
  expect(decodeReceipt("receipt", JSON.stringify(RECEIPT, undefined, 2))).toEqual({
    highWater: 500,
    sequences: { maxKeys: 10_000n, next: new Map([["orders", 7n]]) },
    leases: [
      {
        id: 100,
        holder: Uint8Array.of(0, 255),
        holderEpoch: 3n,
        ttlMs: 5_000,
        bound: 200,
        expiresAtMs: 6_000,
        isSuperseded: true,
      },
    ],
  });
});

property(
  "numbers up to 2^64-1 are exact, whatever their keys look like",
  fc.property(
    fc.dictionary(
      fc.oneof(
        fc.string({ minLength: 1 }),
        fc.constantFrom("12", '"7', "a\\", '\\"1,2', "__proto__"),
      ),
      fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }),
    ),
    (next) => {
      const fields = Object.entries(next).map(([key, value]) => `${JSON.stringify(key)}: ${value}`);
      const text = JSON.stringify(RECEIPT).replace('{"orders":7}', () => `{${fields.join(", ")}}`);
      const { sequences } = decodeReceipt("receipt", text);
      expect(sequences.next).toEqual(new Map(Object.entries(next)));
    },
  ),
);

test.each<[unknown, string]>([
  [{ schema: "other" }, 'receipt has the schema "other"'],
  [{ schema_version: 2 }, "receipt has schema version 2"],
  [{ leases: undefined }, "receipt: leases must be an array"],
  [{ leases: [{ ...LEASE, ttl_ms: 1.5 }] }, "receipt: leases 1: ttl_ms must be a whole number"],
  [
    { leases: [{ ...LEASE, holder_hex: "0" }] },
    "receipt: leases 1: holder_hex must be a hex string",
  ],
  [
    { dense_next_unallocated: { "": 1 } },
    'receipt: dense_next_unallocated "" is not a valid sequence key',
  ],
  [
    { dense_next_unallocated: { "\ud800": 1 } },
    'dense_next_unallocated "\\ud800" is not a valid sequence key',
  ],
  [{ dense_next_unallocated: { a: -1 } }, 'receipt: dense_next_unallocated "a" must be a whole'],
  [
    { committed_reservation_high_water_physical_ms: 2 ** 46 },
    "receipt: committed_reservation_high_water_physical_ms is 70368744177664 ms",
  ],
])("a receipt with %j is refused, and the error names the field", (change, reason) => {
  const text = JSON.stringify({ ...RECEIPT, ...(change as object) });
  expect(() => decodeReceipt("receipt", text)).toThrow(reason);
});

test("a truncated receipt is refused", () => {
  const text = JSON.stringify(RECEIPT).slice(0, 300);
  expect(() => decodeReceipt("receipt", text)).toThrow("receipt is damaged or truncated: ");
});

test("a sequence that appears twice is refused, so that the lower value cannot win", () => {
  const text = JSON.stringify(RECEIPT).replace('"orders":7', '"orders":7,\n"orders":1');
  expect(() => decodeReceipt("receipt", text)).toThrow("line 2, column 1: this name appears twice");
});
