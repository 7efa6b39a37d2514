/**
 * Compares the replicated log with etcd, and with the minimum cost of a write. Each of the three
 * nodes is a process, whose pid is printed. The two sides of a ratio alternate within one run, and
 * the same client code in this process calls both. Prints JSON lines; `bench/README.md` explains
 * them.
 *
 *     npm run bench -- log --only put --rounds 3
 */
import { clusterSide, inProcessSide, startNodes } from "../support/cluster-sides.ts";
import { startEtcd, startMap } from "../support/clusters.ts";
import { floorSide } from "../support/floor.ts";
import { ETCD_PUT, MAP_PUT } from "../support/puts.ts";
import { type Bench, type Part, type Place, runBenches } from "../support/rounds.ts";
import type { Side } from "../support/sides.ts";

type SideName = "etcd" | "map" | "floor" | "propose";

const put = (callers: number): [Part<SideName>, Part<SideName>] => [
  { side: "etcd", callers },
  { side: "map", callers },
];
const propose = (callers: number): [Part<SideName>] => [{ side: "propose", callers }];

const BENCHES: readonly Bench<SideName>[] = [
  { name: "put-1", parts: put(1), aim: { figure: "p50Us", atMost: 1 } },
  { name: "put-64", parts: put(64) },
  { name: "put-256", parts: put(256), aim: { figure: "perSecond", atLeast: 1 } },
  {
    name: "commit-1",
    parts: [
      { side: "floor", callers: 1 },
      { side: "propose", callers: 1 },
    ],
  },
  { name: "propose-64", parts: propose(64) },
  { name: "propose-1024", parts: propose(1_024) },
];

await runBenches(BENCHES, openSide);

async function openSide(side: SideName, { directory, profile }: Place): Promise<Side | undefined> {
  switch (side) {
    case "etcd": {
      const cluster = await startEtcd(directory);
      return cluster && clusterSide(cluster, ETCD_PUT);
    }
    case "map":
      return clusterSide(await startMap(directory), MAP_PUT);
    case "floor":
      return floorSide({ echoes: 1, hasFlush: true }, directory);
    case "propose":
      return inProcessSide(
        "entries",
        await startNodes("log-node.ts", { directory, profile }),
        "leader",
      );
    default:
      throw new RangeError(`unknown side "${side}"`);
  }
}
