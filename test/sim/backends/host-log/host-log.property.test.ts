import * as fc from "fast-check";
import { expect, test } from "vitest";
import { anyEmbedding } from "../../../support/host-log/embedded-users.ts";
import { anyStep, simulateHostLog } from "../../../support/host-log/simulation.ts";
import { property } from "../../../support/property.ts";
import { Reached } from "../../../support/reached.ts";

const anySteps = fc.noBias(fc.array(anyStep, { minLength: 4, maxLength: 8 }));

const fired = new Reached();
// "before-install" fires too rarely to be required of every seed.
const afterRuns = fired.require(48, ["before-save", "before-trim"]);

property(
  "numbers have no gap or duplicate, timestamps increase, and every host has every entry",
  fc.property(fc.nat(), fc.boolean(), anySteps, async (seed, isConsecutive, steps) => {
    const { firedSites } = await simulateHostLog(seed, isConsecutive, steps);
    for (const site of firedSites) fired.note(site);
  }),
  { runs: 48, quickRuns: 10, timeoutMs: 180_000, afterRuns },
);

const reached = { handovers: 0, abortedWrites: 0, abandonedCalls: 0, failpoints: 0 };
const marked = new Reached();
const requireMarks = marked.require(16, [
  "a repeat from another node after an unknown outcome",
  "a backlog beyond the retention",
]);

property(
  "embedded machines run each call once and publish every invoice, while restarts edit their code",
  fc.property(
    fc.noBias(fc.nat()),
    fc.boolean(),
    anySteps,
    anyEmbedding,
    async (seed, isConsecutive, steps, embedding) => {
      const { handovers, abortedWrites, abandonedCalls, firedSites, marks } = await simulateHostLog(
        seed,
        isConsecutive,
        steps,
        embedding,
      );
      for (const mark of marks) marked.note(mark);
      reached.handovers += handovers;
      reached.failpoints += firedSites.length;
      reached.abortedWrites += abortedWrites;
      reached.abandonedCalls += abandonedCalls;
    },
  ),
  {
    runs: 16,
    timeoutMs: 180_000,
    afterRuns(numRuns) {
      if (numRuns >= 4) expect(reached.abandonedCalls).toBeGreaterThan(0);
      requireMarks(numRuns);
      if (numRuns < 16) return;
      expect(reached.failpoints).toBeGreaterThan(0);
      expect(reached.handovers).toBeGreaterThan(0);
      expect(reached.abortedWrites).toBeGreaterThan(0);
    },
  },
);

test("a copy ends up current after each leader is cut off during a write", async () => {
  const cut = { fault: "cut-writer", target: "leader", atSite: "throw", ms: 1_200 } as const;
  const idle = { ...cut, fault: "compact" } as const;
  const steps = [idle, cut, idle, cut, idle, cut, idle];
  const { abortedWrites } = await simulateHostLog(1, true, steps, { partBytes: undefined });
  expect(abortedWrites).toBeGreaterThan(0);
}, 180_000);
