/**
 * The real node, journal, server and client on a simulated cluster: whatever fails around a change
 * of leader, a correct oracle could have given all answers.
 */
import fc from "fast-check";
import { expect, test } from "vitest";
import { failoverCommand, simulateFailover } from "../../src/testing/failover/simulation.ts";
import { failovers } from "../support/failover-steps.ts";
import { property } from "../support/property.ts";

for (const keeps of ["log", "file"] as const) {
  property(
    keeps === "log"
      ? "failures at any failpoint of a cluster"
      : "failures at any failpoint of a single node",
    fc.asyncProperty(
      fc.noBias(fc.integer({ min: 0, max: 99 })),
      failovers(keeps),
      async (seed, steps) => {
        const report = await simulateFailover(steps, { seed, keeps }).catch((error: unknown) => {
          throw new Error(`run it again: ${failoverCommand(steps, { seed, keeps })}`, {
            cause: error,
          });
        });
        expect(
          report.violations,
          `run it again: ${failoverCommand(steps, { seed, keeps })}`,
        ).toEqual([]);
      },
    ),
    keeps === "log" ? { runs: 75, timeoutMs: 300_000 } : { runs: 150 },
  );
}

test("reporting the failure that stopped the only node to a caller is not a violation", async () => {
  const steps =
    "ask timestamp; pass 1; kill leader; ask timestamp; pass 300; ask timestamp; pass 5; release; " +
    "restart; ask timestamp; pass 1; kill leader; ask timestamp; pass 300; ask timestamp; pass 5; " +
    "clock leader 72000000; leader journal/before-write=throw@1; ask timestamp; pass 1; " +
    "clock leader 72000000; kill leader; ask timestamp; pass 300; ask timestamp; pass 5";
  const { violations } = await simulateFailover(steps, { seed: 0, keeps: "file" });
  expect(violations).toEqual([]);
});

test("reporting the disk error that stopped the only node to a caller is not a violation", async () => {
  const steps =
    "ask timestamp; pass 2; kill leader; ask timestamp; ask block; pass 2500; ask timestamp; " +
    "pass 5; clock leader 72000000; release; restart; ask timestamp; ask batch; pass 1; " +
    "kill leader; ask timestamp; pass 300; ask timestamp; ask batch; ask bounds; pass 2500; " +
    "clock leader 72000000; leader journal/after-write=error@1; leader journal/before-roll=kill@1; " +
    "ask timestamp; pass 2; kill leader; ask timestamp; pass 300; ask timestamp; pass 5";
  const { violations } = await simulateFailover(steps, { seed: 37, keeps: "file" });
  expect(violations).toEqual([]);
});
