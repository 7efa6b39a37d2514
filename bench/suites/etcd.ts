/**
 * Compares two `tsoracle serve etcd` processes on a three-node etcd with one serial client of the
 * same etcd, and with the other drivers. Prints JSON lines; `bench/README.md` explains them.
 *
 *     npm run bench -- etcd --only seq-64 --seconds 3 --rounds 5
 *     ETCD=/path/to/etcd npm run bench -- etcd      # a release other than Debian's
 */
import { join } from "node:path";
import { type BenchCluster, startEtcd } from "../support/clusters.ts";
import { EtcdCounter } from "../support/etcd-counter.ts";
import {
  servedBy,
  startOracleCluster,
  startOraclesOnEtcd,
  startSingleOracle,
} from "../support/oracle-nodes.ts";
import { type Bench, type Place, runBenches } from "../support/rounds.ts";
import { remoteSide, type Side, servedSide } from "../support/sides.ts";

type Driver = "file" | "paxos" | "etcd";
type SideName = "transactions" | `${Driver}-ts` | `${Driver}-seq`;

const DRIVERS: readonly Driver[] = ["file", "paxos", "etcd"];

const alone = (what: "ts" | "seq", callers: number): readonly Bench<SideName>[] =>
  DRIVERS.map((driver) => ({
    name: `${what}-${callers}-${driver}`,
    parts: [{ side: `${driver}-${what}`, callers }],
  }));

let etcd: Promise<BenchCluster | undefined> | undefined;
/** Both sides of a driver share its servers. */
const oracles = new Map<Driver, Promise<BenchCluster>>();

await runBenches<SideName>(
  [
    {
      name: "seq-64-transactions",
      parts: [
        { side: "transactions", callers: 1 },
        { side: "etcd-seq", callers: 64 },
      ],
      aim: { figure: "perSecond", atLeast: 20 },
    },
    ...alone("seq", 1),
    ...alone("seq", 64),
    ...alone("ts", 1),
    ...alone("ts", 1_024),
  ],
  openSide,
);

async function openSide(side: SideName, place: Place): Promise<Side | undefined> {
  const [driver, what] = side.split("-") as [Driver, string];
  if (driver === "etcd" || side === "transactions") {
    etcd ??= startEtcd(join(place.directory, "..", "members"));
    if ((await etcd) === undefined) return undefined;
  }
  if (side === "transactions") return transactions(await etcd);
  let nodes = oracles.get(driver);
  if (nodes === undefined) {
    nodes = startOracles(driver, place);
    oracles.set(driver, nodes);
  }
  const served = servedBy(await nodes);
  return what === "ts"
    ? remoteSide("timestamps", served, "client")
    : remoteSide("numbers", served, "shared");
}

async function startOracles(driver: Driver, place: Place): Promise<BenchCluster> {
  if (driver === "file") return startSingleOracle(place);
  if (driver === "paxos") return startOracleCluster(place);
  const members = (await etcd)?.nodes.map(({ address }) => address) ?? [];
  return startOraclesOnEtcd(place, members);
}

/** One client increments a counter with sequential transactions on the etcd leader. */
async function transactions(members: BenchCluster | undefined): Promise<Side | undefined> {
  if (members === undefined) return undefined;
  const { address = "" } = members.nodes[await members.leader()] ?? {};
  return servedSide("numbers", { ...servedBy(members), address }, (at) => new EtcdCounter(at));
}
