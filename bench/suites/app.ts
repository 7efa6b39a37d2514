/**
 * Compares a command that stores a 100-byte row with a put in etcd, each on three processes, and
 * measures the longest call while a million rows are written to a snapshot. Prints JSON lines;
 * `bench/README.md` explains them.
 *
 *     npm run bench -- app --only leader --only follower --seconds 5 --rounds 5
 *     npm run bench -- app --only snapshot --rounds 3
 */
import { rmSync } from "node:fs";
import type { SnapshotFigures, Task } from "../support/app-node.ts";
import { clusterSide, inProcessSide, startNodes } from "../support/cluster-sides.ts";
import { startEtcd } from "../support/clusters.ts";
import { type Measurement, percentiles } from "../support/figures.ts";
import { ETCD_PUT } from "../support/puts.ts";
import { type Bench, type Part, type Place, runBenches } from "../support/rounds.ts";
import type { Side } from "../support/sides.ts";

type SideName = "etcd" | "leader" | "follower" | "snapshot";

const ROWS = 1_000_000;
/** Storing the rows takes about 1,000 entries, so the callers are warm when the snapshot starts. */
const SNAPSHOT_ENTRIES = 8_000;

const put = (side: SideName, callers: number): [Part<SideName>, Part<SideName>] => [
  { side: "etcd", callers },
  { side, callers },
];

const BENCHES: readonly Bench<SideName>[] = [
  { name: "leader-1", parts: put("leader", 1), aim: { figure: "p50Us", atMost: 1 } },
  { name: "leader-256", parts: put("leader", 256), aim: { figure: "perSecond", atLeast: 5 } },
  { name: "follower-256", parts: put("follower", 256), aim: { figure: "perSecond", atLeast: 3 } },
  { name: "snapshot", parts: [{ side: "snapshot", callers: 4 }] },
];

await runBenches(BENCHES, openSide);

async function openSide(side: SideName, place: Place): Promise<Side | undefined> {
  switch (side) {
    case "etcd": {
      const cluster = await startEtcd(place.directory);
      return cluster && clusterSide(cluster, ETCD_PUT);
    }
    case "leader":
    case "follower":
      return inProcessSide("commands", await startNodes("app-node.ts", place), side);
    case "snapshot":
      return {
        unit: "commands",
        measure: ({ callers }) => measureSnapshot(place, callers),
        close: async () => undefined,
      };
    default:
      throw new RangeError(`unknown side "${side}"`);
  }
}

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
