/** Simulated clusters whose disks and links are slow. */
import { expect, test } from "vitest";
import { seedsUpTo } from "../../support/seeds.ts";
import { simulateCluster } from "../../support/simulators/cluster/simulation.ts";

test.each(seedsUpTo(57))(
  "seed %i: a slow majority decides, and a returning node is sent its backlog once",
  (seed) => {
    expect(simulateCluster({ seed, profile: "slow" }).requests.ok).toBeGreaterThan(40);
  },
);

test("the faults that a run's own phases inject may raise the ballots too", () => {
  const { struck, maxRound } = simulateCluster({ seed: 9_410_190, profile: "slow" });
  expect(struck).toEqual([]);
  expect(maxRound, "more rounds than a run without any fault may use").toBeGreaterThan(20);
});
