/**
 * Measures the longest command of `startNode` while three nodes write a million rows to a snapshot.
 * Prints JSON lines; `bench/README.md` explains them.
 *
 *     npm run bench -- app --rounds 3
 */
import { rmSync } from "node:fs";
import type { SnapshotFigures, Task } from "../support/app-node.ts";
import { startNodes } from "../support/cluster-sides.ts";
import { type Measurement, percentiles } from "../support/figures.ts";
import { type Place, runBenches } from "../support/rounds.ts";

const ROWS = 1_000_000;
/** Storing the rows takes about 1,000 entries, so the callers are warm when the snapshot starts. */
const SNAPSHOT_ENTRIES = 8_000;

await runBenches(
  [{ name: "snapshot", parts: [{ side: "snapshot", callers: 4 }] }],
  async (_, place) => ({
    unit: "commands",
    measure: ({ callers }) => measureSnapshot(place, callers),
    close: async () => undefined,
  }),
);

/** Starts a new cluster, whose nodes each have `callers` and take a snapshot at the same entry. */
async function measureSnapshot(place: Place, callers: number): Promise<Measurement> {
  const nodes = await startNodes("app-node.ts", place, [String(SNAPSHOT_ENTRIES)]);
  try {
    await nodes[0]?.ask({ fill: ROWS } satisfies Task);
    const found = await Promise.all(
      nodes.map((node) => node.ask<SnapshotFigures>({ snapshotCallers: callers } satisfies Task)),
    );
    const latenciesUs = Float64Array.from(found.flatMap((each) => each.latenciesUs));
    return {
      perSecond: latenciesUs.length / Math.max(...found.map(({ seconds }) => seconds)),
      ...percentiles(latenciesUs),
      longestMs: latenciesUs.reduce((longest, each) => Math.max(longest, each)) / 1000,
      flushesPerRequest: Number.NaN,
      otherCores: Number.NaN,
    };
  } finally {
    for (const node of nodes) await node.close();
    rmSync(place.directory, { recursive: true });
  }
}
