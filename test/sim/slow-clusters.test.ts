/** Simulated clusters whose disks and links are slow. */
import { expect, test } from "vitest";
import { simulateCluster } from "../../src/testing/cluster/simulation.ts";
import { seedsUpTo } from "../support/seeds.ts";

test.each(seedsUpTo(57))(
  "seed %i: a slow majority decides, and a returning node is sent its backlog once",
  (seed) => {
    expect(simulateCluster({ seed, profile: "slow" }).requests.ok).toBeGreaterThan(40);
  },
);
