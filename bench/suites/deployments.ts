/**
 * Measures `getTs()` and `getSeq()` on each driver of `tsoracle serve`. Prints JSON lines;
 * `bench/README.md` explains them.
 *
 *     npm run bench -- deployments --only seq-64 --seconds 3 --rounds 5
 *     ETCD=/path/to/etcd npm run bench -- deployments      # a release other than Debian's
 */
import { join } from "node:path";
import { type BenchCluster, startEtcd } from "../support/clusters.ts";
import {
  servedBy,
  startOracleCluster,
  startOraclesOnEtcd,
  startOraclesOnPostgres,
  startSingleOracle,
} from "../support/oracle-nodes.ts";
import { startPostgres } from "../support/postgres.ts";
import { type Bench, type Place, runBenches } from "../support/rounds.ts";
import { remoteSide, type Side } from "../support/sides.ts";

const DRIVERS = ["file", "paxos", "postgres", "etcd"] as const;
type Driver = (typeof DRIVERS)[number];
type SideName = `${Driver}-ts` | `${Driver}-seq`;

const alone = (what: "ts" | "seq", callers: number): readonly Bench<SideName>[] =>
  DRIVERS.map((driver) => ({
    name: `${what}-${callers}-${driver}`,
    parts: [{ side: `${driver}-${what}`, callers }],
  }));

/** Both sides of a driver share its servers. */
const oracles = new Map<Driver, BenchCluster | undefined>();

await runBenches<SideName>(
  [...alone("seq", 1), ...alone("seq", 64), ...alone("ts", 1), ...alone("ts", 1_024)],
  openSide,
);

async function openSide(side: SideName, place: Place): Promise<Side | undefined> {
  const [driver, what] = side.split("-") as [Driver, string];
  if (!oracles.has(driver)) oracles.set(driver, await startOracles(driver, place));
  const nodes = oracles.get(driver);
  if (nodes === undefined) return undefined;
  return what === "ts"
    ? remoteSide("timestamps", servedBy(nodes), "client")
    : remoteSide("numbers", servedBy(nodes), "shared");
}

async function startOracles(driver: Driver, place: Place): Promise<BenchCluster | undefined> {
  if (driver === "file") return startSingleOracle(place);
  if (driver === "paxos") return startOracleCluster(place);
  if (driver === "postgres") {
    const url = await startPostgres();
    return url === undefined ? undefined : startOraclesOnPostgres(place, url);
  }
  const etcd = await startEtcd(join(place.directory, "members"));
  if (etcd === undefined) return undefined;
  const endpoints = etcd.nodes.map(({ endpoint }) => endpoint);
  const nodes = await startOraclesOnEtcd(place, endpoints);
  return { ...nodes, close: () => nodes.close().finally(() => etcd.close()) };
}
