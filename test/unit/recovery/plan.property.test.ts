/** A plan continues after everything that any source shows to have been granted. */
import * as fc from "fast-check";
import { expect } from "vitest";
import { epochFromParts } from "../../../src/lib/base/epoch.ts";
import { importChanges } from "../../../src/oracle/rules/import.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { packTimestamp } from "../../../src/oracle/rules/timestamp.ts";
import { combineIssued } from "../../../src/recovery/issued.ts";
import { resolveLostGrants } from "../../../src/recovery/lost-grants.ts";
import { planRestore } from "../../../src/recovery/plan.ts";
import { RecoveryCommands } from "../../../src/recovery/quorum-loss/commands.ts";
import { raiseBackup } from "../../../src/recovery/raise-backup.ts";
import { initSeq } from "../../support/oracle/init-seq.ts";
import { property } from "../../support/property.ts";

const NOW_MS = Date.UTC(2026, 0, 1);
const CLOCK_MS = NOW_MS - 600_000;
const KEYS = ["a", "b", "c"];
const RUNS = { runs: 150, quickRuns: 150 };

const optional = <T>(any: fc.Arbitrary<T>) => fc.option(any, { nil: undefined, freq: 3 });
const anyTime = fc.integer({ min: CLOCK_MS, max: NOW_MS + 900_000 });
const anyDuration = fc.integer({ min: 1, max: 600_000 });
const anyNextValues = fc.dictionary(fc.constantFrom(...KEYS), fc.bigInt(0n, 12n), { maxKeys: 3 });
const anySource = fc.record({ next: anyNextValues, highWater: anyTime });
const anyCase = fc.record({
  stored: anySource,
  leaseTtlMs: optional(anyDuration),
  maxCount: fc.constantFrom(1, 4, 1_000),
  archives: fc.array(anySource, { maxLength: 2 }),
  aboveMs: optional(anyTime),
  options: fc.record({
    sequences: optional(anyNextValues),
    skip: optional(fc.oneof(fc.nat(2), fc.bigInt(0n, 12n))),
    leaseTtlCeilingMs: optional(anyDuration),
    windowAheadMs: optional(anyDuration),
  }),
});
type Case = typeof anyCase extends fc.Arbitrary<infer T> ? T : never;

property(
  "a recovery continues after the disk, the archives and the operator's records",
  fc.property(anyCase, (drawn) => {
    const { state, since } = prepare(drawn);
    const commands = new RecoveryCommands(state.tables, planRestore(state, since, NOW_MS));
    commands.execute(epochFromParts(9n, 0n));
    checkResult(state.tables, drawn);
  }),
  RUNS,
);

property(
  "a restore continues after the backup and the operator's records",
  fc.property(anyCase, (drawn) => {
    const { state, since } = prepare(drawn);
    const target = new OracleTables();
    raiseBackup(state.tables, target, since, NOW_MS);
    for (const change of importChanges(target, state.tables)) target.change(change);
    checkResult(target, { ...drawn, archives: [] });
  }),
  RUNS,
);

property(
  "a list is refused if, and only if, the disk or an archive shows it to be incomplete",
  fc.property(anyCase, anyNextValues, fc.boolean(), (drawn, sequences, resumesImmediately) => {
    const { state, since } = prepare({ ...drawn, options: { ...drawn.options, sequences } });
    const plan = () =>
      planRestore({ ...state, resumesImmediately }, { ...since, allowUnlistedKeys: false }, NOW_MS);
    const known = [drawn.stored, ...drawn.archives].flatMap(({ next }) => Object.entries(next));
    const isCurrent = known.every(([key, next]) => (sequences[key] ?? 0n) >= next);
    // Nobody can review a result that resumes immediately, so unused sequences count too.
    const hasEveryKey = Object.keys(drawn.stored.next).every((key) => key in sequences);
    const isComplete = isCurrent && (hasEveryKey || !resumesImmediately);
    if (isComplete || (drawn.options.skip ?? 0) > 0) plan();
    else expect(plan).toThrow("--allow-unlisted-keys");
  }),
  RUNS,
);

function checkResult(tables: OracleTables, drawn: Case): void {
  const { stored, archives, options, leaseTtlMs = 0, aboveMs = 0 } = drawn;
  const { leaseTtlCeilingMs = 300_000, windowAheadMs = 3_000, skip = 0 } = options;
  const longestTtlMs = Math.max(leaseTtlCeilingMs, leaseTtlMs);
  const known = [stored, ...archives].map(({ highWater }) => highWater);
  const reserved = Math.max(...known, aboveMs, NOW_MS + longestTtlMs + windowAheadMs);
  expect(tables.highWater).toBeGreaterThanOrEqual(reserved);
  // "The safe frontier never decreases" lets a recovery lose leases, so the added one can be above
  // them. In a recovery, the take-over and the lease each raise the high water by 1 ms.
  const holdsFrontier = [...tables.leases()].some(
    ({ bound, expiresAtMs }) =>
      bound <= Math.max(stored.highWater + 2, CLOCK_MS + longestTtlMs) &&
      expiresAtMs >= tables.clock + longestTtlMs,
  );
  expect(holdsFrontier, "the safe frontier waits for the lost leases").toBe(true);

  for (const key of KEYS) {
    const listed = options.sequences?.[key];
    const archived = archives.map(({ next }) => next[key]);
    const reached = [stored.next[key] ?? listed, ...archived].filter((next) => next !== undefined);
    const next = Math.max(Number(listed ?? 0), ...reached.map((at) => Number(at) + Number(skip)));
    expect(tables.sequence(key)?.next ?? 0n).toBe(BigInt(next));
    if (next > 0) expect(initSeq(tables, key, BigInt(next + 1)), "it is in use").toBe("refused");
  }
}

function prepare({ stored, leaseTtlMs: ttlMs, maxCount, archives, aboveMs, options }: Case) {
  const { sequences, highWater } = toIssued(stored);
  const tables = new OracleTables();
  tables.change({ type: "limits", limits: { ...DEFAULT_LIMITS, maxCount } });
  tables.change({ type: "clock", clock: CLOCK_MS });
  tables.change({ type: "high-water", highWater });
  for (const [key, sequence] of sequences) tables.change({ type: "sequence", key, ...sequence });
  if (ttlMs !== undefined) {
    const lease = { id: 1, holder: new Uint8Array(1), holderEpoch: 0n, ttlMs, bound: CLOCK_MS };
    tables.change({ type: "lease", lease: { ...lease, expiresAtMs: CLOCK_MS + 1 } });
  }
  const issued = combineIssued(archives.map(toIssued));
  const above =
    aboveMs === undefined ? undefined : packTimestamp({ physicalMs: aboveMs, logical: 3 });
  return {
    state: { tables, sequences, original: sequences, issued },
    since: resolveLostGrants({ ...options, above, allowUnlistedKeys: true }),
  };
}

function toIssued({ next: values, highWater }: Case["stored"]) {
  const sequences = new Map(
    Object.entries(values).map(([key, next]) => [key, { first: 0n, next }]),
  );
  return { sequences, highWater, damage: [] };
}
