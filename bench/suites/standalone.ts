/**
 * Benchmarks three `tsoracle serve paxos` processes. Compares their timestamps with those of a
 * single node, and one sequence with a counter row in PostgreSQL and a compare-and-swap counter in
 * a three-node etcd. Prints JSON lines; `bench/README.md` explains them.
 *
 *     npm run bench -- standalone --only seq-64 --seconds 5 --rounds 3
 */
import { type BenchCluster, startEtcd } from "../support/clusters.ts";
import { EtcdCounter } from "../support/etcd-counter.ts";
import { servedBy, startOracleCluster, startSingleOracle } from "../support/oracle-nodes.ts";
import { counterRow, startPostgres } from "../support/postgres.ts";
import { type Bench, type Place, runBenches } from "../support/rounds.ts";
import { type Load, remoteSide, type Side, servedSide } from "../support/sides.ts";

/**
 * "shared": callers of one sequence that share requests, as they do by default. "alone": callers
 * that pass options, so each makes its own requests.
 */
type SideName = "single" | "cluster" | "postgres" | "etcd" | "etcd-put" | "alone" | "shared";

const ts = (callers: number, aim: Pick<Bench<SideName>, "aim"> = {}): Bench<SideName> => ({
  name: `ts-${callers}`,
  parts: [
    { side: "single", callers },
    { side: "cluster", callers },
  ],
  ...aim,
});
const seq = (
  other: "postgres" | "etcd" | "etcd-put" | "alone",
  callers: number,
  aim: Pick<Bench<SideName>, "aim"> = {},
): Bench<SideName> => ({
  name: `seq-${callers}-${other}`,
  parts: [
    { side: other, callers },
    { side: "shared", callers },
  ],
  ...aim,
});

const FIVEFOLD = { aim: { figure: "perSecond", atLeast: 5 } } as const;

/**
 * Three nodes need more calls than one process to warm up the JIT compiler. Without this load, the
 * first rounds of a cluster reach only half the throughput of later rounds.
 */
const WARM: Load = { callers: 1_024, seconds: 20 };

/** Shared by three sides, because only one side is measured at a time. */
let cluster: Promise<BenchCluster> | undefined;

await runBenches(
  [
    ts(1, { aim: { figure: "perSecond", atLeast: 0.45 } }),
    ts(64, { aim: { figure: "perSecond", atLeast: 0.45 } }),
    ts(1_024, { aim: { figure: "perSecond", atLeast: 0.65 } }),
    seq("etcd-put", 1, { aim: { figure: "p50Us", atMost: 0.7 } }),
    seq("postgres", 64, FIVEFOLD),
    seq("etcd", 64, FIVEFOLD),
    seq("postgres", 256),
    seq("etcd", 256),
    seq("alone", 64),
  ],
  openSide,
);

async function openSide(side: SideName, place: Place): Promise<Side | undefined> {
  switch (side) {
    case "single":
      return oracleSide("timestamps", await startSingleOracle(place), "client", place);
    case "cluster":
    case "alone":
    case "shared":
      cluster ??= startOracleCluster(place);
      return side === "cluster"
        ? oracleSide("timestamps", await cluster, "client", place)
        : oracleSide("numbers", await cluster, side, place);
    case "postgres": {
      const url = await startPostgres();
      return url === undefined ? undefined : counterRow(url, place.directory);
    }
    case "etcd":
    case "etcd-put": {
      const etcd = await startEtcd(place.directory);
      if (etcd === undefined) return undefined;
      const { address = "" } = etcd.nodes[await etcd.leader()] ?? {};
      const leader = { ...servedBy(etcd), address };
      return side === "etcd-put"
        ? remoteSide("rpc", leader, "etcd-put")
        : servedSide("numbers", leader, (at) => new EtcdCounter(at));
    }
    default:
      throw new RangeError(`unknown side "${side satisfies never}"`);
  }
}

async function oracleSide(
  unit: Side["unit"],
  nodes: BenchCluster,
  caller: string,
  { profile }: Place,
): Promise<Side> {
  const side = await remoteSide(unit, { ...servedBy(nodes), profile }, caller);
  await side.measure(WARM);
  return side;
}
