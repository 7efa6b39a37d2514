/** The plan that `import` and `recover` share. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { packTimestamp } from "../../../src/oracle/rules/timestamp.ts";
import { type GrantedSince, planRestore } from "../../../src/recovery/plan.ts";
import { grantedSince } from "../../support/granted-since.ts";
import { property } from "../../support/property.ts";

const DAY = 86_400_000;
const NOW = Date.UTC(2026, 0, 1);

/** Plans a restore in which the next value of each stored sequence is 10. Any list is accepted as complete. */
function plan(keys: readonly string[], since: GrantedSince, tables = new OracleTables()) {
  const sequences = new Map(keys.map((key) => [key, { first: 0n, next: 10n }]));
  return planRestore(
    { tables, sequences, original: sequences },
    { ...since, allowUnlistedKeys: true },
    NOW,
  );
}

const listing = (...keys: readonly string[]): GrantedSince =>
  grantedSince({ list: Object.fromEntries(keys.map((key) => [key, 42n])) });

test("a plan with a skip distinguishes raised, new and unlisted sequences", () => {
  const list = { high: 42n, low: 11n, fresh: 3n };
  expect(plan(["high", "low", "absent"], grantedSince({ list, skip: 5 }))).toMatchObject({
    raised: [
      { key: "high", from: 10n, next: 42n },
      { key: "low", from: 10n, next: 15n },
      { key: "absent", from: 10n, next: 15n },
    ],
    created: [{ key: "fresh", first: 7n, next: 8n }],
    unlisted: [{ key: "absent", next: 15n, isSkipped: true }],
  });
});

property(
  "a positive skip is refused without a list on a never-used state, and adds its margin to a list",
  fc.property(fc.integer({ min: 1 }), fc.constantFrom(0, NOW), (skip, seededMs) => {
    const tables = new OracleTables();
    tables.change({ type: "high-water", highWater: seededMs });
    expect(() => plan([], grantedSince({ skip }), tables)).toThrow(`--skip ${skip}`);
    expect(plan([], grantedSince({ skip: 0 }), tables).created).toEqual([]);
    const { created } = plan([], grantedSince({ skip, list: { a: 7n } }), tables);
    expect(created).toMatchObject([{ key: "a", next: 7n + BigInt(skip) }]);
    // A deployment that has served without sequences needs no list.
    tables.change({ type: "clock", clock: NOW });
    expect(plan([], grantedSince({ skip }), tables).raised).toEqual([]);
  }),
);

describe("a listed key that is not stored", () => {
  const changes: readonly ((key: string) => string)[] = [
    (key) => key.toUpperCase(),
    (key) => key.toLowerCase(),
    (key) => `${key}   `,
    (key) => `\u00a0${key}`,
    (key) => `\ufeff${key}\u200b`,
    (key) => `"${key.replaceAll('"', '""')}"`,
    (key) => `'${key}'`,
    (key) => `“${key}”`,
    (key) => key.normalize("NFD"),
    (key) => key.replace(/(?<!\d)0+(?=\d)/, ""),
    (key) => key.replace(/\d+/, "00$&"),
  ];

  property(
    "is refused if it differs only in spelling from a stored key that is not listed",
    fc.property(
      fc.constantFrom("Invoices", "007", "INV-0042", "müller", "Straße", 'a "b", inc', "ΟΔΟΣ", "0"),
      fc.array(fc.constantFrom(...changes), { minLength: 1, maxLength: 4 }),
      (stored, applied) => {
        const key = applied.reduce<string>((text, change) => change(text), stored);
        fc.pre(key !== stored);
        expect(() => plan([stored], listing(key))).toThrow("--allow-similar-keys");
        const allowed = plan([stored], { ...listing(key), allowSimilarKeys: true });
        expect(allowed.created).toMatchObject([{ key }]);
      },
    ),
  );

  test.each([
    [
      "007",
      '="007"',
      'list line 1: "=\\"007\\"" is a new key, but the similar stored key "007" is',
    ],
    [
      "müller",
      "mu\u0308ller",
      '"mu\\u0308ller" is a new key, but the similar stored key "m\\u00fcller" is',
    ],
  ])(
    "is shown next to %s in the error, with escapes that reveal the difference",
    (stored, key, message) => {
      expect(() => plan([stored], listing(key))).toThrow(message);
    },
  );

  test.each([
    ["100", "10"],
    ["a-101", "a-11"],
    ["müller", "muller"],
    ["a b", "ab"],
  ])("is new if the stored key is %s and the listed key is %s", (stored, key) => {
    expect(plan([stored], listing(key)).created).toMatchObject([{ key }]);
  });

  test("is new if the similar key is listed, too", () => {
    expect(plan(["a"], listing("a", "A")).created).toMatchObject([{ key: "A" }]);
  });
});

describe("the restored high water", () => {
  const highWater = (stored: number, above?: number): number => {
    const tables = new OracleTables();
    tables.change({ type: "high-water", highWater: stored });
    const known =
      above === undefined ? {} : { above: packTimestamp({ physicalMs: above, logical: 3 }) };
    return plan([], grantedSince(known), tables).highWater;
  };

  test("covers what a leader could have reserved, the stored value and a given timestamp", () => {
    expect(highWater(NOW - DAY)).toBe(NOW + 303_000);
    expect(highWater(NOW + DAY)).toBe(NOW + DAY);
    expect(highWater(NOW - DAY, NOW + 2 * DAY)).toBe(NOW + 2 * DAY);
  });

  test("covers a stored lease whose ttl exceeds the ceiling", () => {
    const tables = new OracleTables();
    const holder = new Uint8Array(1);
    const lease = { id: 1, holder, holderEpoch: 0n, ttlMs: DAY, bound: 1, expiresAtMs: 1 };
    tables.change({ type: "lease", lease });
    expect(plan([], grantedSince({}), tables)).toMatchObject({
      leasesEnd: NOW + DAY,
      highWater: NOW + DAY + 3_000,
    });
  });

  test("is not derived from a clock that is far ahead of the data", () => {
    expect(() => highWater(NOW - 3_651 * DAY)).toThrow(
      /the clock of this machine reads 2026-01-01/,
    );
  });
});

test("a listed key with U+FFFD is refused unless it is stored", () => {
  const key = "m\ufffdller";
  expect(() => plan(["other"], listing(key))).toThrow(/line 1: the new key .* contains U\+FFFD/);
  expect(plan([key], listing(key)).raised).toMatchObject([{ key, next: 42n }]);
});
