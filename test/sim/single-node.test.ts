import { describe, expect, test } from "vitest";
import { simulateSingleNode } from "../../src/testing/single-node.ts";

describe("a simulated single node", () => {
  test("keeps every guarantee in 60 runs with power cuts", async () => {
    let powerCuts = 0;
    for (let seed = 1; seed <= 60; seed++) {
      const report = await simulateSingleNode(seed);
      expect(
        report.violations,
        `seed ${seed}: npm run sim -- --single-node --seed ${seed} --seeds 1`,
      ).toEqual([]);
      powerCuts += report.powerCuts;
    }
    expect(powerCuts).toBeGreaterThan(60);
  });

  test("produces the same trace for the same seed, and a different one for another seed", async () => {
    const first = await simulateSingleNode(7);
    const again = await simulateSingleNode(7);
    const other = await simulateSingleNode(8);
    expect(again.trace).toBe(first.trace);
    expect(other.trace).not.toBe(first.trace);
  });
});
