/**
 * Compares `getTs()`, `getSeq()` and commands with another built checkout. Each side has
 * its own server and client, and the sides alternate within one run. Prints JSON lines;
 * `bench/README.md` explains them.
 *
 *     npm run bench -- checkout DIRECTORY [--only seq]
 *     npm run bench -- checkout . --only heap   # this build with a larger initial heap, and without
 */

import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import {
  connectedSide,
  HEAP_FLAG,
  httpSide,
  inProcessSide,
  startNodes,
} from "../support/cluster-sides.ts";
import {
  servedBy,
  startOracleCluster,
  startOraclesOnPostgres,
  startSingleOracle,
} from "../support/oracle-nodes.ts";
import { startPostgres } from "../support/postgres.ts";
import { type Bench, type Place, runBenches } from "../support/rounds.ts";
import { remoteSide, type Side } from "../support/sides.ts";

type Subject =
  | `${"" | "cluster-"}${"ts" | "seq"}`
  | "leader-seq"
  | "postgres-seq"
  | `app-${"leader" | "follower"}${"" | "-invoice" | "-read"}`
  | `connect-${"invoice" | "balance"}`
  /** Puts that arrive at an HTTP server in the process of the leader. */
  | "http-put"
  /** Invoices with an archive on every node: on a single node, or on a follower of three. */
  | `archive-${"single" | "follower"}-invoice`
  /** Invoices on the leader, with a delay between the nodes. */
  | `app-${1 | 10}ms`;
/** `heap` is this build with `HEAP_FLAG`. */
type SideName = `${"other" | "this" | "heap"}-${Subject}`;

const RATES = [10, 200, 2_000];

const [given = ""] = process.argv.splice(2, 1);
// npm runs scripts in the package folder. INIT_CWD is the folder in which npm was invoked.
const other = resolve(process.env["INIT_CWD"] ?? "", given);
if (given === "" || !existsSync(join(other, "dist/client/index.js"))) {
  console.error(`the first argument must be a built checkout, not ${JSON.stringify(given)}`);
  process.exit(2);
}

const benches = (subject: Subject, counts: readonly number[]): Bench<SideName>[] =>
  counts.map((callers) => ({
    name: `${subject}-${callers}`,
    parts: [
      { side: `other-${subject}`, callers },
      { side: `this-${subject}`, callers },
    ],
  }));

const atRates = (subject: Subject): Bench<SideName>[] =>
  RATES.map((perSecond) => ({
    name: `rate-${subject}-${perSecond}`,
    parts: [
      { side: `other-${subject}`, callers: 1, perSecond },
      { side: `this-${subject}`, callers: 1, perSecond },
    ],
  }));

const HEAP: Bench<SideName> = {
  name: "heap-app-leader-2000",
  parts: [
    { side: "this-app-leader", callers: 1, perSecond: 2_000 },
    { side: "heap-app-leader", callers: 1, perSecond: 2_000 },
  ],
};

await runBenches(
  [
    ...(["", "cluster-"] as const).flatMap((prefix) => [
      ...benches(`${prefix}ts`, [1, 64, 1_024]),
      ...benches(`${prefix}seq`, [1, 64, 256]),
    ]),
    ...benches("leader-seq", [1, 64]),
    ...benches("postgres-seq", [1, 64]),
    ...benches("app-leader", [1, 64, 256]),
    ...benches("app-follower", [1, 64, 256]),
    ...benches("app-follower-invoice", [1, 64, 256]),
    ...benches("app-follower-read", [1, 256]),
    ...benches("connect-invoice", [1, 64]),
    ...benches("connect-balance", [1, 64]),
    ...benches("http-put", [256]),
    ...benches("archive-single-invoice", [64]),
    ...benches("archive-follower-invoice", [64]),
    ...(["app-leader", "app-leader-invoice", "app-1ms", "app-10ms"] as const).flatMap(atRates),
    HEAP,
  ],
  openSide,
);

async function openSide(side: SideName, place: Place): Promise<Side> {
  const checkout = side.startsWith("other") ? other : undefined;
  if (/app|archive|connect|http/.test(side)) return openApplication(side, place, checkout);
  const options = { ...place, checkout };
  const cluster = await (side.includes("postgres")
    ? startOraclesOnPostgres(options, (await startPostgres()) ?? "")
    : (/cluster|leader/.test(side) ? startOracleCluster : startSingleOracle)(options));
  const leader = await cluster.leader();
  // With `leader-seq`, `serverCpuUs` is the time of the leader alone.
  const nodes = cluster.nodes.filter((_, index) => index === leader || !side.includes("leader"));
  const server = { ...servedBy({ ...cluster, nodes }), profile: place.profile };
  return side.endsWith("ts")
    ? remoteSide("timestamps", server, "client", checkout)
    : remoteSide("numbers", server, "shared", checkout);
}

async function openApplication(
  side: SideName,
  place: Place,
  checkout: string | undefined,
): Promise<Side> {
  const delayMs = Number(/(\d+)ms$/.exec(side)?.[1] ?? 0);
  const nodes = await startNodes("app-node.ts", place, {
    checkout,
    delayMs,
    hasArchive: side.includes("archive"),
    isAlone: side.includes("single"),
    nodeFlags: side.startsWith("heap") ? [HEAP_FLAG] : [],
  });
  const [, caller] = side.split("connect-");
  if (caller !== undefined) return connectedSide(nodes, caller, place, checkout);
  if (side.includes("http")) {
    const opened = await httpSide(nodes);
    const close = async (): Promise<void> => {
      for (const each of [opened, ...nodes]) await each.close();
    };
    return { ...opened, close };
  }
  const call = delayMs > 0 ? "invoice" : (/invoice|read/.exec(side)?.[0] ?? "put");
  const role = side.includes("follower") ? "follower" : "leader";
  return inProcessSide("commands", nodes, role, { call });
}
