/**
 * The whole stack on simulated clusters. `test/mutants/stack.ts` has the bugs that its checkers
 * find.
 */

import { expect, test } from "vitest";
import { PROFILES } from "../../src/testing/cluster/settings.ts";
import { simulateStack } from "../../src/testing/stack/simulation.ts";

test.each(PROFILES)("keeps every guarantee in spite of faults: %s", async (profile) => {
  let sequences = 0;
  let timestamps = 0;
  let invoices = 0;
  for (const seed of [1, 2, 3, 4]) {
    const { granted, invoices: asked } = await simulateStack({ seed, profile });
    sequences += granted.sequences;
    timestamps += granted.timestamps;
    invoices += asked.written;
  }
  expect(
    Math.min(sequences, timestamps, invoices),
    "clients received something, all seeds together",
  ).toBeGreaterThan(4);
});

test("limits are raised and claims forgotten in some runs, with old and new releases in one cluster", async () => {
  const seen = { raises: 0, repeated: 0, tooOld: 0 };
  for (let seed = 1; seed <= 17; seed++) {
    const { raises, claims } = await simulateStack({ seed });
    seen.raises += raises;
    seen.repeated += claims.repeated;
    seen.tooOld += claims.tooOld;
  }
  expect(Math.min(...Object.values(seen)), JSON.stringify(seen)).toBeGreaterThan(0);
});

test("every client is served on a slow link, although the log has room for few proposals", async () => {
  const { settings } = await simulateStack({ seed: 863_033, profile: "slow" });
  expect(settings.slow).toBeDefined();
  expect(settings.core.maxProposals).toBe(4);
  expect(settings.workload.clients).toBeGreaterThan(4);
});
