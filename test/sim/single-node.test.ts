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
});
