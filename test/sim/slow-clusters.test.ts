/** Seeds of the profile `slow` that have found bugs, or find those in `test/mutants/slowness.ts`. */
import { expect, test } from "vitest";
import { simulateCluster } from "../../src/testing/cluster/simulation.ts";

test.each([
  2, 3, 5, 7, 8, 10, 16, 17, 21, 23, 99, 193, 497, 700_027, 700_055, 700_628, 720_366, 752_235,
  870_157,
])("seed %i: a slow majority decides, and a returning node is sent its backlog once", (seed) => {
  expect(simulateCluster({ seed, profile: "slow" }).requests.ok).toBeGreaterThan(40);
});
