import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { ExportReader, exportBytes } from "../../../src/oracle/portable.ts";
import { importChanges } from "../../../src/oracle/rules/import.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { type Lease, type OracleChange, OracleTables } from "../../../src/oracle/rules/state.ts";
import { OracleLife, observe } from "../../support/oracle/oracle-life.ts";
import { anyLife } from "../../support/oracle/oracle-steps.ts";
import { property } from "../../support/property.ts";

function tablesOf(...changes: readonly OracleChange[]): OracleTables {
  const tables = new OracleTables();
  for (const change of changes) tables.change(change);
  return tables;
}

function merged(current: OracleTables, imported: OracleTables): OracleTables {
  const tables = tablesOf(...current.capture());
  for (const change of importChanges(current, imported)) tables.change(change);
  return tables;
}

/** The reuse time concerns only the leaders of one oracle, so exports and imports omit it. */
function observePortable(tables: OracleTables) {
  return { ...observe(tables), reuseMs: 0 };
}

const sequence = (key: string, first: bigint, next: bigint): OracleChange => ({
  type: "sequence",
  key,
  first,
  next,
});
const claimed = (name: string, first: bigint, atMs: number): OracleChange => ({
  type: "claim",
  key: "a",
  name,
  claim: { first, count: 1, atMs },
});
const lease = (change: Partial<Lease> = {}): OracleChange => ({
  type: "lease",
  lease: {
    id: 7,
    holder: Uint8Array.of(1),
    holderEpoch: 1n,
    ttlMs: 10,
    bound: 7,
    expiresAtMs: 20,
    ...change,
  },
});

property(
  "an import into a new oracle copies everything, and repeating it changes nothing",
  fc.property(anyLife, (steps) => {
    const { state } = new OracleLife().live(steps).machine;
    const taken = merged(new OracleTables(), state);
    expect(observe(taken)).toEqual(observePortable(state));
    expect(importChanges(taken, state)).toEqual([]);
  }),
);

/** States that can be merged, in which each value may be ahead of the other state's or behind it. */
const anyState = fc
  .record({
    clock: fc.nat(9),
    highWater: fc.nat(9),
    fence: fc.bigInt(0n, 3n),
    forgottenMs: fc.nat(3),
    sessionsOpened: fc.nat(3),
    /** A sequence that has granted nothing may have any first value. */
    counter: fc.option(fc.record({ granted: fc.nat(3), unusedFirst: fc.bigInt(0n, 9n) })),
    held: fc.option(
      fc.record({
        id: fc.nat(1),
        bound: fc.nat(3),
        expiresAtMs: fc.integer({ min: 10, max: 20 }),
        supersededBy: fc.constantFrom(undefined, 2n),
      }),
    ),
  })
  .map(({ clock, highWater, fence, forgottenMs, sessionsOpened, counter, held }) => {
    const settings = { maxClaims: 9, retentionMs: 3_600_000, maxSessions: 9 };
    const tables = tablesOf(
      { type: "clock", clock },
      { type: "high-water", highWater },
      { type: "fence", fence: epoch(fence) },
      { type: "claim-settings", settings, undatedUntilMs: 0 },
      { type: "claims-forgotten", throughMs: forgottenMs },
      { type: "sessions-opened", through: sessionsOpened },
    );
    if (held !== null) tables.change(lease({ ...held, holder: Uint8Array.of(held.id) }));
    if (counter === null) return [...tables.capture()];
    const { granted, unusedFirst } = counter;
    const first = granted > 0 ? 1n : unusedFirst;
    tables.change(sequence("a", first, first + BigInt(granted)));
    if (granted > 0) tables.change(claimed(`order ${granted}`, BigInt(granted), 0));
    return [...tables.capture()];
  });

property(
  "an import lowers no counter, skips no value, and shortens no lease or claim of either state",
  fc.property(anyState, anyState, (ours, theirs) => {
    const current = tablesOf(...ours);
    const imported = tablesOf(...theirs);
    const both = merged(current, imported);
    for (const state of [current, imported]) {
      for (const name of ["clock", "highWater", "fence"] as const) {
        expect(both[name], name).toBeGreaterThanOrEqual(state[name]);
      }
      for (const name of ["forgottenMs", "sessionsOpened"] as const) {
        expect(both.claims[name], name).toBeGreaterThanOrEqual(state.claims[name]);
      }
      for (const { id, bound, expiresAtMs, supersededBy } of state.leases()) {
        const kept = both.lease(id) ?? expect.fail(`lease ${id} is lost`);
        expect(kept.bound).toBeGreaterThanOrEqual(bound);
        if (supersededBy !== undefined) expect(kept.supersededBy).toBe(supersededBy);
        // "A lease does not expire early" counts from the latest renewal, which an older copy
        // lacks.
        if (state === imported && bound <= (current.lease(id)?.bound ?? -1)) continue;
        expect(kept.expiresAtMs - both.clock).toBeGreaterThanOrEqual(expiresAtMs - state.clock);
      }
      for (const { key, name, first, atMs } of state.claims.claims()) {
        const kept = both.claims.claim(key, name) ?? expect.fail(`${name} is lost`);
        expect(kept.first).toBe(first);
        // "A claim always returns the same block" holds for one retention, which a copy does not
        // renew.
        if (state === imported && current.claims.claim(key, name) !== undefined) continue;
        expect(both.clock - kept.atMs).toBeLessThanOrEqual(state.clock - atMs);
      }
    }
    const counters = [current, imported].flatMap((state) => state.sequence("a") ?? []);
    counters.sort((a, b) => Number(b.next - a.next));
    const furthest = counters.find(({ first, next }) => next > first) ?? counters[0];
    expect(both.sequence("a")).toEqual(furthest);
  }),
  { runs: 200, quickRuns: 200 },
);

property(
  "an export is read back from chunks of any size, and refused if it is truncated",
  fc.property(anyLife, fc.integer({ min: 1, max: 300 }), fc.nat(), (steps, size, drawn) => {
    const { state } = new OracleLife().live(steps).machine;
    const bytes = new Uint8Array(Buffer.concat([...exportBytes(state, 5)]));
    const read = (part: Uint8Array) => {
      const reader = new ExportReader();
      for (let at = 0; at < part.length; at += size) reader.push(part.subarray(at, at + size));
      return reader.finish();
    };
    const { head, tables } = read(bytes);
    expect(head).toEqual({
      exportedAtMs: 5,
      highWater: state.highWater,
      sequences: state.sequenceCount,
      leases: state.leaseCount,
    });
    expect(observe(tables)).toEqual(observePortable(state));
    expect(() => read(bytes.subarray(0, drawn % bytes.length))).toThrow("TSO_WRONG_FORMAT");
  }),
);

describe("bounds only go up", () => {
  test("the clock, the high water and each sequence take the higher value", () => {
    const ahead = tablesOf(
      { type: "clock", clock: 9 },
      { type: "high-water", highWater: 30 },
      sequence("a", 1n, 50n),
    );
    const behind = tablesOf(
      { type: "clock", clock: 3 },
      { type: "high-water", highWater: 20 },
      sequence("a", 1n, 40n),
    );
    expect(importChanges(ahead, behind)).toEqual([]);
    expect(importChanges(behind, ahead)).toEqual([
      { type: "clock", clock: 9 },
      { type: "high-water", highWater: 30 },
      sequence("a", 1n, 50n),
    ]);
  });

  test("each limit takes the higher value, so that the imported data fits", () => {
    const limits = (maxKeys: number, maxLeases: number): OracleChange => ({
      type: "limits",
      limits: { ...DEFAULT_LIMITS, maxKeys, maxLeases },
    });
    const ours = tablesOf(limits(5, 9));
    const theirs = tablesOf(limits(6, 8));
    expect(importChanges(ours, theirs)).toEqual([limits(6, 9)]);
    expect(importChanges(theirs, ours)).toEqual([limits(6, 9)]);
    expect(importChanges(tablesOf(limits(6, 9)), theirs)).toEqual([]);
  });

  test("a sequence that only has a first value is replaced by one that was used", () => {
    const prepared = tablesOf(sequence("a", 100n, 100n));
    const used = tablesOf(sequence("a", 1n, 7n));
    expect(merged(prepared, used).sequence("a")).toEqual({ first: 1n, next: 7n });
    expect(importChanges(used, prepared)).toEqual([]);
  });

  test("a lease keeps the higher bound and the later deadline", () => {
    const ours = tablesOf(lease({ bound: 9, expiresAtMs: 20 }));
    const theirs = tablesOf(lease({ bound: 8, expiresAtMs: 30 }));
    expect(merged(ours, theirs).lease(7)).toMatchObject({ bound: 9, expiresAtMs: 30 });
  });
});

describe("a lease keeps the time that it has left, although the clocks of two oracles differ", () => {
  const DAYS = 3 * 86_400_000;
  const leftOf = (tables: OracleTables, id: number): number =>
    (tables.lease(id)?.expiresAtMs ?? Number.NaN) - tables.clock;
  const state = (clock: number, id: number, leftMs: number, bound = 7): OracleTables =>
    tablesOf(
      { type: "clock", clock },
      lease({ id, holder: Uint8Array.of(id), bound, expiresAtMs: clock + leftMs }),
    );

  test.each([
    ["imported", 1_000 + DAYS, 1_000],
    ["present", 1_000, 1_000 + DAYS],
  ])("the clock of the %s state is behind", (_, ours, theirs) => {
    const imported = state(theirs, 8, 300);
    const both = merged(state(ours, 7, 200), imported);
    expect(both.clock).toBe(1_000 + DAYS);
    expect([leftOf(both, 7), leftOf(both, 8)]).toEqual([200, 300]);
    expect(importChanges(both, imported)).toEqual([]);
  });

  test("a lease in both states keeps the later expiry, if the imported copy was renewed", () => {
    expect(leftOf(merged(state(1_000, 7, 200), state(1_000 + DAYS, 7, 100)), 7)).toBe(200);
    expect(leftOf(merged(state(1_000 + DAYS, 7, 100), state(1_000, 7, 200, 8)), 7)).toBe(200);
  });

  test("a lease that is imported again does not regain the time that has passed", () => {
    const imported = state(1_000, 7, 200);
    const later = merged(
      merged(new OracleTables(), imported),
      tablesOf({ type: "clock", clock: 1_150 }),
    );
    expect(importChanges(tablesOf(...later.capture()), imported)).toEqual([]);
  });

  test("an expired lease stays expired", () => {
    expect(leftOf(merged(state(1_000 + DAYS, 7, 100), state(1_000, 8, -5)), 8)).toBe(-5);
  });
});

describe("states that contradict each other are refused, and nothing is changed", () => {
  test.each<[string, readonly OracleChange[], readonly OracleChange[], string]>([
    [
      "a sequence with a different first value",
      [sequence("a", 1n, 5n)],
      [sequence("a", 3n, 9n)],
      'sequence "a" started at 1 here but at 3 in the imported state',
    ],
    [
      "a lease with a different holder",
      [lease()],
      [lease({ holder: Uint8Array.of(2) })],
      "lease 7 has a different holder in the imported state",
    ],
    [
      "another lease of the same holder",
      [lease()],
      [lease({ id: 8, bound: 8 })],
      "the holder of lease 8 has another lease here",
    ],
  ])("%s", (_, ours, theirs, why) => {
    const current = tablesOf(...ours);
    const before = observe(current);
    expect(() => importChanges(current, tablesOf(...theirs))).toThrow(
      `TSO_INVALID_ARGUMENT: the two states cannot be merged: ${why}`,
    );
    expect(observe(current)).toEqual(before);
  });
});

describe("claims", () => {
  const settings = { maxClaims: 1_000_000, retentionMs: 0, maxSessions: 10 };
  const kept = { type: "claim-settings", settings, undatedUntilMs: 0 } as const;

  test("an import can contain 200,000 claims", () => {
    const imported = tablesOf(kept);
    for (let number = 0; number < 200_000; number++) {
      imported.change(claimed(`${number}`, BigInt(number), 0));
    }
    expect(importChanges(new OracleTables(), imported)).toHaveLength(200_001);
  });

  test("undated claims are dated by the imported high water, if the importing oracle expires claims", () => {
    const current = tablesOf(
      { ...kept, settings: { ...settings, retentionMs: 3_600_000 }, undatedUntilMs: 5 },
      { type: "high-water", highWater: 9 },
    );
    const imported = tablesOf(kept, claimed("x", 0n, 0), { type: "high-water", highWater: 8 });
    const both = merged(current, imported);
    expect(both.claims).toMatchObject({ count: 1, undatedUntilMs: 8 });
    expect(both.claims.settings?.retentionMs).toBe(3_600_000);
    expect(importChanges(both, imported)).toEqual([]);
  });
});
