import { describe, expect, test } from "vitest";
import { simulateLeases, simulateTurns } from "../support/client/lease-simulation.ts";
import { seedsUpTo } from "../support/seeds.ts";

describe.each([
  ["log", 5],
  ["file", 20],
] as const)("with a %s", (keeps, seeds) => {
  test.for(seedsUpTo(seeds))(
    "exclusive holders never overlap, and tokens rise: seed %i",

    async (seed) => {
      const { violations, outcomes } = await simulateLeases(seed, keeps);
      expect(violations).toEqual([]);
      expect(outcomes).toContain("returned");
    },
  );

  test.for(seedsUpTo(5))(
    "no worker has two turns while another waits: seed %i",

    async (seed) => {
      expect(await simulateTurns(seed, keeps)).toBe(1);
    },
  );
});
