/** How long a cluster takes to recover under each condition, compared with the stored figures. */
import { describe, expect, test } from "vitest";
import { CONDITIONS, type Condition } from "../../support/recovery-times/conditions.ts";
import { LIMIT_MS } from "../../support/recovery-times/figures.ts";
import { readTable, SEEDS, writeRow } from "../../support/recovery-times/stored-table.ts";
import { TimedCluster } from "../../support/recovery-times/timed-cluster.ts";
import { isNightly } from "../../support/seeds.ts";

const CLEARLY_WORSE_FACTOR = 1.5;
/** A row that never recovers simulates 15 minutes, and should still report its figures. */
const TIMEOUT_MS = 600_000;
const isUpdate = process.env["UPDATE"] === "1";
const seeds = isNightly || isUpdate ? SEEDS : SEEDS.slice(0, 1);

describe("recovery times (UPDATE=1 rewrites them)", () => {
  for (const condition of CONDITIONS) {
    const { name, figure } = condition;
    test(name, { timeout: TIMEOUT_MS }, async () => {
      const measured: number[] = [];
      for (const seed of seeds) measured.push(await measure(condition, seed));

      const before = average(readFigures(name) ?? measured);
      if (isUpdate) writeRow(name, measured);

      // An update also fails here, so that a regression is not overlooked among harmless changes.
      const limit = Math.max(before * CLEARLY_WORSE_FACTOR, before + figure.negligibleMs);
      const regression = `"${figure.label}" is clearly worse than its stored mean of ${before} ms`;
      expect(average(measured), regression).toBeLessThanOrEqual(limit);

      // An improvement must be stored too. Otherwise, a later change could undo it unnoticed.
      const change = "the figures have changed; store them with UPDATE=1, and review the diff";
      expect(measured, change).toEqual(readFigures(name));
    });
  }

  test("the table has exactly one row for each condition", () => {
    expect([...readTable().keys()]).toEqual(CONDITIONS.map(({ name }) => name));
  });
});

/** Returns a condition's stored figures for the seeds of this run. */
function readFigures(name: string): readonly number[] | undefined {
  return readTable().get(name)?.slice(0, seeds.length);
}

async function measure(condition: Condition, seed: number): Promise<number> {
  const cluster = new TimedCluster(condition, seed);
  try {
    await cluster.form();
    for (const step of condition.steps) await step(cluster);
    const ms = await condition.figure.measure(cluster, condition.limitMs ?? LIMIT_MS);
    expect(cluster.failures).toEqual([]);
    return Math.round(ms);
  } finally {
    // Closing the nodes would wait for faults that never end.
    cluster.world.timers.freeze();
  }
}

function average(figuresMs: readonly number[]): number {
  return Math.round(figuresMs.reduce((sum, ms) => sum + ms, 0) / figuresMs.length);
}
