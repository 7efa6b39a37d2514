/** The plan of a restore or a recovery, for members that each have some bases of one timeline. */
import * as fc from "fast-check";
import { expect } from "vitest";
import type { Base } from "../../../../src/app/archive/files/bases.ts";
import { toHistoryEnd } from "../../../../src/app/archive/planning/histories.ts";
import { type Facts, planSources } from "../../../../src/app/archive/planning/plan.ts";
import type { Origin } from "../../../../src/machine/origins.ts";
import { OracleTables } from "../../../../src/oracle/rules/state.ts";
import { planRestore } from "../../../../src/recovery/plan.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import { property } from "../../../support/property.ts";

const disk = new FaultyDisk();
/** Each base begins a period, and covers its first half. */
const PERIOD_MS = 100;

const deployments = fc
  .array(
    fc.record({
      event: fc.constantFrom("gap", "restore", "acceptance"),
      members: fc.subarray([1, 2, 3], { minLength: 1 }),
      next: fc.bigInt(1n, 99n),
    }),
    { minLength: 1, maxLength: 6 },
  )
  .map((periods) => {
    const timeline: Base[] = [];
    for (const { event } of periods) timeline.push(createNext(timeline, event));
    const archives = [1, 2, 3].flatMap((member) => {
      const own = timeline.filter(({ serial }) => periods[serial]?.members.includes(member));
      const bases = structuredClone(own);
      return bases.slice(-1).map((newest) => ({ disk, root: `/${member}`, bases, newest }));
    });
    const issued = periods.map(({ next }) => ({
      sequences: new Map([["n", { first: 0n, next }]]),
      highWater: 0,
      damage: [],
    }));
    const none = new Set<Base>();
    const facts: Facts = {
      folders: archives,
      archives,
      incomplete: none,
      located: none,
      forks: [],
      issued,
    };
    return { timeline, facts, highest: Math.max(...periods.map(({ next }) => Number(next))) };
  });

/** Returns the base that follows an event. A restore or an acceptance goes back to position 0. */
function createNext(timeline: readonly Base[], event: string): Base {
  const serial = timeline.length;
  const { clusterId: parentId = "founded", history, machines = [] } = timeline.at(-1) ?? {};
  const origin: Origin = {
    clusterId: `${event}-${serial}`,
    parentId,
    from: [],
    seen: timeline.map(toHistoryEnd),
  };
  const origins = [...(history?.origins ?? []), ...(event === "gap" ? [] : [origin])];
  const position = event === "gap" ? (machines[0]?.through.position ?? 0) + 1 : 0;
  const from = { position, hash: serial };
  const through = { position: position + 5, hash: serial };
  return {
    serial,
    clusterId: event === "restore" ? origin.clusterId : parentId,
    entry: position + 1,
    bytes: 1,
    fromMs: serial * PERIOD_MS,
    throughMs: (serial + 0.5) * PERIOD_MS,
    machines: [{ name: "a", seed: 1, from, through, files: [], consumers: [] }],
    history: { archiveId: "archive", origins, runningMs: serial, unfedRounds: 0 },
  };
}

property(
  "a restore to the end uses the newest branch, and no sequence is lower than in any source",
  fc.property(deployments, ({ timeline, facts, highest }) => {
    const plan = planSources(facts, { from: "base", until: { type: "end" } });
    if (plan.status === "refused") return expect.fail(plan.reason);
    expect(plan.steps[0]?.base).toEqual(timeline.at(-1));
    expect(plan.issued.sequences.get("n")?.next).toBe(BigInt(highest));
  }),
  { quickRuns: 100 },
);

property(
  "a time is restored from any archive that has it, and a stale archive fills no gap",
  fc.property(deployments, ({ timeline, facts }) => {
    const listChosen = (ms: number) => {
      const plan = planSources(facts, { from: "base", until: { type: "time", ms } });
      return new Set(plan.status === "refused" ? [] : plan.steps.map(({ base }) => base?.serial));
    };
    for (const { serial, fromMs } of timeline) {
      expect(listChosen(fromMs + 1)).toEqual(new Set([serial]));
      expect(listChosen(fromMs - 1)).toEqual(new Set());
    }
  }),
  { quickRuns: 100 },
);

property(
  "a disk is refused if a base is newer, and otherwise skips from the highest archived number",
  fc.property(
    deployments,
    fc.nat(5),
    fc.boolean(),
    ({ timeline, facts, highest }, skip, hasKey) => {
      const newest = timeline.at(-1) ?? expect.fail("no base");
      const origin = {
        clusterId: "new",
        parentId: newest.clusterId,
        from: toHistoryEnd(newest).feeds,
        seen: [],
      };
      const planDisk = (entry: number) =>
        planSources(facts, {
          from: "disk",
          disk: { origin, earlier: newest.history?.origins ?? [], entry },
        });
      expect(planDisk(newest.entry - 1).status).toBe("refused");
      const plan = planDisk(newest.entry);
      if (plan.status === "refused") return expect.fail(plan.reason);
      expect(plan.conflicts).toEqual([]);
      const sequences = new Map(hasKey ? [["n", { first: 0n, next: 0n }]] : []);
      const tables = new OracleTables();
      tables.change({ type: "clock", clock: 1 });
      const state = { tables, sequences, original: sequences, issued: plan.issued };
      const { raised, created } = planRestore(
        state,
        { skip, leaseTtlCeiling: 1, windowAhead: 1 },
        1,
      );
      expect([...raised, ...created]).toMatchObject([{ key: "n", next: BigInt(highest + skip) }]);
    },
  ),
  { quickRuns: 100 },
);
