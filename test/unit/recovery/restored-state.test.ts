/** The state that results from importing a backup. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { U64_MAX } from "../../../src/lib/base/encoding/u64.ts";
import { type Epoch, epochFromParts, epochParts } from "../../../src/lib/base/epoch.ts";
import { importChanges } from "../../../src/oracle/rules/import.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import type { GrantedSince } from "../../../src/recovery/plan.ts";
import { raiseBackup } from "../../../src/recovery/raise-backup.ts";
import { grantedSince } from "../../support/granted-since.ts";
import { initSeq } from "../../support/oracle/init-seq.ts";
import { property } from "../../support/property.ts";

const NOW = Date.UTC(2026, 0, 1);
const BACKED_UP = NOW - 60_000;
const SKIP = grantedSince({ skip: 1 });

function backupOf(
  sequences: Readonly<Record<string, readonly [bigint, bigint]>> = {},
  fence = epochFromParts(0n, 3n),
): OracleTables {
  const tables = new OracleTables();
  tables.change({ type: "limits", limits: { ...DEFAULT_LIMITS, maxKeys: 2 } });
  tables.change({ type: "clock", clock: BACKED_UP - 3_000 });
  tables.change({ type: "high-water", highWater: BACKED_UP });
  tables.change({ type: "fence", fence });
  for (const [key, [first, next]] of Object.entries(sequences)) {
    tables.change({ type: "sequence", key, first, next });
  }
  return tables;
}

function restore(
  backup: OracleTables,
  since: GrantedSince,
  target = new OracleTables(),
  nowMs = NOW,
): OracleTables {
  raiseBackup(backup, target, { ...since, allowUnlistedKeys: true }, nowMs);
  for (const change of importChanges(target, backup)) target.change(change);
  return target;
}

const KEYS = ["a", "b", "c"];
const key = fc.constantFrom(...KEYS);
const value = fc.bigInt({ min: 0n, max: 40n });
const run = fc.record({
  list: fc.dictionary(key, value),
  skip: fc.option(fc.integer({ min: 1, max: 20 }), { nil: undefined }),
  usedAfterwards: fc.subarray(KEYS),
});

property(
  "after each import, a sequence is at the highest of its current value, its listed value and its backup value plus the skip",
  fc.property(
    fc.dictionary(key, fc.tuple(value, fc.constantFrom(0n, 3n))),
    fc.array(run, { minLength: 1, maxLength: 4 }),
    (stored, runs) => {
      const backedUp = Object.fromEntries(
        Object.entries(stored).map(([name, [first, used]]) => [
          name,
          [first, first + used] as const,
        ]),
      );
      const target = new OracleTables();
      for (const { list, skip, usedAfterwards } of runs) {
        const before = new Map(target.sequences());
        restore(backupOf(backedUp), grantedSince({ list, skip }), target);
        for (const name of KEYS) {
          const [first, next] = backedUp[name] ?? [];
          const from = next ?? list[name];
          const skipped = from === undefined ? undefined : from + BigInt(skip ?? 0);
          const bounds = [before.get(name)?.next, list[name], skipped].filter(
            (at) => at !== undefined,
          );
          const now = target.sequence(name);
          expect(now?.next).toBe(bounds.toSorted((a, b) => Number(a - b)).at(-1));
          if (first !== next) expect(now?.first).toBe(first);
          if (now !== undefined && usedAfterwards.includes(name)) {
            target.change({ type: "sequence", key: name, first: now.first, next: now.next + 1n });
          }
        }
      }
    },
  ),
);

test("a program that calls initSeq at each start cannot lower a restored sequence", () => {
  const backup = backupOf({ used: [1n, 5n], unused: [1n, 1n] });
  const list = { used: 42n, unused: 42n, later: 42n };
  const restored = restore(backup, grantedSince({ list }));
  for (const key of Object.keys(list)) expect(initSeq(restored, key, 1n), key).toBe("refused");
});

test("a key is compared with those that only an earlier import has created", () => {
  const target = restore(backupOf(), grantedSince({ list: { fresh: 4n } }));
  expect(() => restore(backupOf(), grantedSince({ list: { Fresh: 9n } }), target)).toThrow(
    '"Fresh" is a new key, but the similar stored key "fresh" is',
  );
});

test("the limits on the number and length of keys are raised to fit the list", () => {
  const list = { ["x".repeat(200)]: 5n, y: 5n };
  const { limits } = restore(backupOf({ a: [0n, 1n], b: [0n, 1n] }), grantedSince({ list }));
  expect(limits).toEqual({ ...DEFAULT_LIMITS, maxKeys: 4, maxKeyBytes: 200 });
});

test("a skip beyond the maximum value is refused", () => {
  expect(() => restore(backupOf({ a: [0n, U64_MAX - 3n] }), grantedSince({ skip: 4 }))).toThrow(
    /"a" is at 18446744073709551612 and cannot skip 4 values/,
  );
});

describe("the safe frontier", () => {
  function serve(tables: OracleTables, ms: number): void {
    const { fence: epoch, clock } = tables;
    const transaction = new OracleMachine(tables).begin({ epoch });
    transaction.apply({ type: "expire", epoch, now: clock + ms });
    transaction.commit();
  }

  test("stays at the backup's high water for as long as a lost lease can last", () => {
    const target = restore(backupOf(), SKIP);
    restore(backupOf(), SKIP, target, NOW + 1_000);
    serve(target, 299_999);
    expect(target).toMatchObject({ frontier: BACKED_UP, leaseCount: 1 });
    serve(target, 1);
    expect(target.frontier).toBe(NOW + 304_000);
  });

  test("does not go back if the import is repeated after the server has served", () => {
    const target = restore(backupOf(), SKIP);
    serve(target, 300_000);
    const { frontier } = target;
    expect(restore(backupOf(), SKIP, target, NOW + 400_000).frontier).toBe(frontier);
  });
});

describe("the epoch", () => {
  const restoredAt = (nowMs: number, fence?: Epoch): bigint =>
    epochParts(restore(backupOf({}, fence), SKIP, new OracleTables(), nowMs).fence).hi;

  test("exceeds those of a cluster that was restored earlier from the same backup", () => {
    expect(restoredAt(NOW + 1_000)).toBeGreaterThan(restoredAt(NOW) + 100_000n);
  });

  test("rises if the clock is behind the backup's", () => {
    const later = restoredAt(NOW + 86_400_000);
    expect(restoredAt(NOW, epochFromParts(later, 2n))).toBe(later + 1_000_000n);
  });

  test("leaves room for the rounds of a cluster, whatever the clock reads", () => {
    const tables = new OracleTables();
    tables.change({ type: "fence", fence: epochFromParts(0n, 1n) });
    const { fence } = restore(
      tables,
      grantedSince({ skip: 0 }),
      new OracleTables(),
      Date.UTC(2400),
    );
    expect(epochParts(fence).hi).toBeLessThan(2n ** 53n - 10n ** 12n);
  });
});
