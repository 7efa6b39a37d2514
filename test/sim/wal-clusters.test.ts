/**
 * Runs of the simulator, their disks played again on the wal. More by `npm run nightly` (part
 * `wal`).
 */

import { expect, test } from "vitest";
import { PROFILES } from "../../src/testing/cluster/settings.ts";
import { playRun } from "../support/disk/wal-tape.ts";
import { seedsUpTo } from "../support/seeds.ts";

test.each(PROFILES.filter((profile) => profile !== "calm"))(
  "at every start, the WAL recovers the same state as the simulated disk: %s",

  async (profile) => {
    for (const seed of seedsUpTo(3)) {
      const { starts, writes } = await playRun(seed, profile);
      expect(starts).toBeGreaterThanOrEqual(2);
      expect(writes).toBeGreaterThan(10);
    }
  },
);

test("the WAL recovers no compacted entry if the log is compacted through its last decided one", async () => {
  const { starts } = await playRun(798_696_144, "slow-disk");
  expect(starts).toBeGreaterThanOrEqual(2);
});
