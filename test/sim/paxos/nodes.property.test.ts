/**
 * Real nodes serve concurrent callers while their disks, links and processes fail. The protocol is
 * the subject of `replica-commands`. This property checks the runtime around it.
 */
import * as fc from "fast-check";
import { expect } from "vitest";
import { property } from "../../support/property.ts";
import { isNightly } from "../../support/seeds.ts";
import { anyCase } from "./nodes/cases.ts";
import { runCase } from "./nodes/run.ts";

const QUICK_RUNS = 14;
const REQUIRED = [
  ...["applied", "unknown: aborted", "unknown: closed", "not-applied: aborted"],
  ...["not-applied: epoch-differs", "not-applied: closed"],
  ...["confirmed", "not confirmed", "barrier waited", "barrier failed", "hold", "backup"],
  ...["applied during a capture", "write failed", "applied late: aborted"],
];
/** Fewer than half of the cases reach these branches, so only a long run must. */
const RARE = ["not-applied: overloaded", "snapshot-installed"];
const reached = new Set<string>();

property(
  "a node has evidence for each answer and each vote, and loses no applied command",
  fc.property(anyCase, async (drawn) => {
    for (const branch of await runCase(drawn)) reached.add(branch);
  }),
  {
    runs: isNightly ? 200 : QUICK_RUNS,
    quickRuns: QUICK_RUNS,
    afterRuns: (numRuns) => {
      const required = numRuns >= 100 ? [...REQUIRED, ...RARE] : REQUIRED;
      if (numRuns >= QUICK_RUNS) expect(required.filter((each) => !reached.has(each))).toEqual([]);
    },
  },
);
