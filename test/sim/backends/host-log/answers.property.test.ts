import * as fc from "fast-check";
import { expect } from "vitest";
import { property } from "../../../support/property.ts";
import { anyLatePlan, anyPlan, checkAnswers } from "./answers.ts";

const QUICK_RUNS = 80;
const reached = new Set<string>();

property(
  "every outcome, barrier, confirmation, lease, snapshot and trim agrees with the log",
  fc.property(fc.noBias(anyPlan), (plan) => checkAnswers(plan, reached)),
  {
    runs: 100,
    quickRuns: QUICK_RUNS,
    afterRuns(numRuns) {
      if (numRuns < QUICK_RUNS) return;
      const required = [
        ...[
          "applied",
          "confirmed",
          "a deposed leader is asked",
          "a barrier across a restore",
          "an election",
        ],
        ...["aborted", "deadline", "snapshot"].map((reason) => `unknown: ${reason}`),
        ...["aborted", "not-leader", "epoch-differs", "too-large"].map(
          (reason) => `not-applied: ${reason}`,
        ),
      ];
      expect(required.filter((name) => !reached.has(name))).toEqual([]);
    },
  },
);

const LATE_RUNS = 60;
const reachedLate = new Set<string>();

property(
  "an abandoned request contradicts no answer, whether it arrives before or after the next ones",
  fc.property(fc.noBias(anyLatePlan), (plan) => checkAnswers(plan, reachedLate)),
  {
    // One case in 16 applies a request after its deadline, so one seed in 50 has none in 60 cases.
    runs: 3 * LATE_RUNS,
    quickRuns: LATE_RUNS,
    afterRuns(numRuns) {
      if (numRuns < LATE_RUNS) return;
      const required = [
        ...["aborted", "deadline", "snapshot", "closed"].map((reason) => `applied late: ${reason}`),
        ...["aborted", "deadline", "snapshot"].map((reason) => `overtaken: ${reason}`),
        ...["an overdue compaction", "a relayed message"],
      ];
      expect(required.filter((name) => !reachedLate.has(name))).toEqual([]);
    },
  },
);
