/**
 * The whole stack on simulated clusters. `test/mutants/stack.ts` has the bugs that its checkers
 * find.
 */

import { describe, expect, test } from "vitest";
import { PROFILES, type Profile } from "../../src/testing/cluster/settings.ts";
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

describe("seeds that failed once", () => {
  test.each<[string, number, Profile]>([
    ["clients compete for four proposals on a slow link", 863033, "slow"],
    [
      "proposals of a replaced leader stayed open until its successor decided something (D4)",
      172,
      "partitions",
    ],
    ["the same, in another run", 14, "aimed"],
    ["a slow disk read the same pieces of a snapshot again and again (S1)", 54718949, "default"],
    ["a clock was called late after the timers that record it had ended", 1018, "aimed"],
  ])("%s", async (_, seed, profile) => {
    await simulateStack({ seed, profile });
  });
});
