/**
 * Real nodes run a ledger whose `check` differs on one node or after a restart, while they take
 * snapshots, crash, close and change leaders. `verdicts/run.ts` states what callers are promised, and
 * `verdicts/history.ts` states the published limits.
 */
import * as fc from "fast-check";
import { expect } from "vitest";
import { property } from "../../support/property.ts";
import { anyCase } from "./verdicts/cases.ts";
import { runCase } from "./verdicts/run.ts";

const QUICK_RUNS = 50;
const RUNS = 200;
/** The branches that a run of this many cases misses with a probability below 1 in 10,000. */
const REQUIRED = [
  [
    QUICK_RUNS,
    ["healthy", "install", "close under load", "transfer under load", "stop: three nodes"],
  ],
  [RUNS, ["stop: tightened", "stop: relaxed", "stop: missing", "stop: faulty snapshot"]],
  [
    1_000,
    ["stop: reused instance", "stop: one node", "stop: the leader differs", "stop: other numbers"],
  ],
] as const;
const counts = new Map<string, number>();

property(
  "a check that differs stops a node before it changes or repeats a number",
  fc.property(anyCase, async (drawn) => {
    for (const branch of await runCase(drawn)) counts.set(branch, (counts.get(branch) ?? 0) + 1);
  }),
  { runs: RUNS, quickRuns: QUICK_RUNS, afterRuns: checkCoverage },
);

function checkCoverage(numRuns: number): void {
  const required = REQUIRED.flatMap(([minRuns, branches]) => (numRuns < minRuns ? [] : branches));
  expect(
    required.filter((branch) => !counts.has(branch)),
    "not reached",
  ).toEqual([]);
  // The limits excuse about a quarter of the disputes, and a short run can have many more.
  if (numRuns < RUNS) return;
  const disputes = counts.get("dispute") ?? 0;
  expect(counts.get("exempt") ?? 0, "cases within the limits").toBeLessThan(disputes / 2);
}
