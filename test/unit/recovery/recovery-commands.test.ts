/**
 * The commands that advance sequences and timestamps past what a lost majority may have granted.
 */

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { envelope } from "../../../src/envelope/envelope.ts";
import type { Epoch } from "../../../src/lib/base/epoch.ts";
import { slot } from "../../../src/lib/base/ids.ts";
import { DEFAULT_LIMITS, type OracleLimits } from "../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { type OracleChange, OracleTables } from "../../../src/oracle/rules/state.ts";
import { type GrantedSince, planRestore } from "../../../src/recovery/plan.ts";
import { RecoveryCommands } from "../../../src/recovery/quorum-loss/commands.ts";
import { grantedSince } from "../../support/granted-since.ts";
import { initSeq } from "../../support/oracle/init-seq.ts";
import { property } from "../../support/property.ts";

const EPOCH = (1_000_007n << 64n) as Epoch;
const NOW_MS = 90_000;

function tablesOf(
  sequences: Readonly<Record<string, readonly [bigint, bigint]>>,
  limits: OracleLimits = { ...DEFAULT_LIMITS, maxCount: 10 },
): OracleTables {
  const tables = new OracleTables();
  const changes: readonly OracleChange[] = [
    { type: "limits", limits },
    { type: "clock", clock: 5_000 },
    { type: "high-water", highWater: 6_000 },
    ...Object.entries(sequences).map(
      ([key, [first, next]]) => ({ type: "sequence", key, first, next }) as const,
    ),
  ];
  for (const change of changes) tables.change(change);
  return tables;
}

const listed = (list: Readonly<Record<string, bigint>>): GrantedSince => grantedSince({ list });

/** Applies the encoded recovery commands as a node would from its log, and returns the state. */
function raised(tables: OracleTables, since: GrantedSince) {
  const oracle = new OracleMachine();
  for (const change of tables.capture()) oracle.state.change(change);
  const { clock } = tables;
  const sequences = new Map(tables.sequences());
  const accepted = { ...since, allowUnlistedKeys: true };
  const plan = planRestore({ tables, sequences, original: sequences }, accepted, NOW_MS);
  const commands = new RecoveryCommands(tables, plan);
  const machine = envelope({ oracle });
  for (const payload of commands.execute(EPOCH)) {
    machine.apply(payload, { slot: slot(9), epoch: EPOCH, earlier: [] });
  }
  const { state } = oracle;
  expect([...state.capture()]).toEqual([...tables.capture()]);
  expect(state).toMatchObject({ fence: EPOCH, clock });
  expect(state.highWater).toBeGreaterThanOrEqual(plan.highWater);
  return { ...commands.restored, state };
}

describe("sequences", () => {
  test("each one skips the requested number of values, in blocks", () => {
    const tables = tablesOf({ used: [3n, 8n], unused: [4n, 4n] });
    const { state } = raised(tables, grantedSince({ skip: 25 }));
    expect([state.sequence("used")?.next, state.sequence("unused")?.next]).toEqual([33n, 29n]);
  });

  property(
    "none resumes below its listed value, the skip distance or its stored value",
    fc.property(
      fc.dictionary(fc.constantFrom("a", "b", "c"), fc.tuple(fc.nat(50), fc.nat(50))),
      fc.dictionary(fc.constantFrom("a", "b", "c", "d"), fc.nat(200)),
      fc.option(fc.integer({ min: 1, max: 60 }), { nil: undefined }),
      (stored, wanted, skip) => {
        const sequences = Object.fromEntries(
          Object.entries(stored).map(([key, [first, granted]]) => [
            key,
            [BigInt(first), BigInt(first + granted)] as const,
          ]),
        );
        const lines = Object.fromEntries(
          Object.entries(wanted).map(([key, next]) => [key, BigInt(next)]),
        );
        const { state } = raised(tablesOf(sequences), grantedSince({ list: lines, skip }));
        for (const key of ["a", "b", "c", "d"]) {
          const [, from] = sequences[key] ?? [];
          const next = from === undefined ? undefined : from + BigInt(skip ?? 0);
          const listed = lines[key];
          const margin = from === undefined ? BigInt(skip ?? 0) : 0n;
          const line = listed === undefined ? undefined : listed + margin;
          const isRaised = line !== undefined && line > (next ?? -1n);
          expect(state.sequence(key)?.next).toBe(isRaised ? line : next);
          if (isRaised && line > 0n) expect(initSeq(state, key, 0n)).toBe("refused");
        }
      },
    ),
  );

  test("limits that the lost nodes must have raised are raised", () => {
    const limits = { ...DEFAULT_LIMITS, maxKeys: 2, maxKeyBytes: 4 };
    const { state } = raised(
      tablesOf({ a: [0n, 1n] }, limits),
      listed({ "longer key": 3n, b: 4n }),
    );
    expect(state.limits).toEqual({ ...limits, maxKeys: 3, maxKeyBytes: 10 });
    expect(state.sequence("longer key")).toEqual({ first: 2n, next: 3n });
  });

  test("an implausible value is refused, and the error names the sequence", () => {
    expect(() => raised(tablesOf({ a: [0n, 1n] }), listed({ a: 2n ** 40n }))).toThrow(
      'the sequence "a" is at 1 and would advance by 1099511627775, but all sequences together can advance by at most 1000000 blocks of 10 values',
    );
    expect(() => raised(tablesOf({ a: [0n, 2n ** 64n - 5n] }), grantedSince({ skip: 9 }))).toThrow(
      /cannot skip 9 values/,
    );
  });

  test("a disk on which no leader had served yet gets its first limits", () => {
    const tables = new OracleTables();
    raised(tables, listed({ a: 7n }));
    expect(tables.limits).toEqual(DEFAULT_LIMITS);
    expect(tables.sequence("a")?.next).toBe(7n);
  });
});

describe("the safe frontier", () => {
  test("is held below the new high water for as long as a lost lease can last", () => {
    const { state, hold } = raised(tablesOf({}), grantedSince({ leaseTtlCeiling: 60_000 }));
    expect(hold).toMatchObject({ bound: 65_000, expiresAtMs: 65_000 });
    expect(state.frontier).toBe(65_000);
  });

  test("is held by the same lease after a second recovery, and longer with a higher ttl ceiling", () => {
    const tables = tablesOf({});
    const { hold } = raised(tables, grantedSince({}));
    expect(raised(tables, grantedSince({})).hold).toEqual(hold);
    const longer = raised(tables, grantedSince({ leaseTtlCeiling: 900_000 }));
    expect(longer.hold?.expiresAtMs).toBe(905_000);
    expect(longer.state.frontier).toBe(hold?.bound);
  });

  test.each([{ maxLeases: 1 }, { maxHolderBytes: 4 }])("is not held under %o", (limit) => {
    const tables = tablesOf({}, { ...DEFAULT_LIMITS, ...limit });
    const holder = new Uint8Array(1);
    const lease = { id: 9, holder, holderEpoch: 0n, ttlMs: 9, bound: 9, expiresAtMs: 9_000 };
    tables.change({ type: "lease", lease });
    expect(raised(tables, grantedSince({})).hold).toBeUndefined();
  });
});
