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

test.each(["throw", "error"])(
  "reporting the injected %s that stopped the only node to a caller is not a violation",
  async (action) => {
    // The step of the clock makes the timestamp wait for a write.
    const steps = `ask timestamp; pass 300; clock leader 72000000; leader journal/before-write=${action}@1; ask timestamp; pass 5`;
    const report = await simulateFailover(steps, { keeps: "file" });
    expect(report.happened.get("journal/before-write")).toBe(1);
    expect(report).toMatchObject({ violations: [], calls: { refused: 1 } });
  },
);
