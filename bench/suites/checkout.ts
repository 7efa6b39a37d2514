/**
 * Compares `getTs()`, `getSeq()` and commands with another built checkout. Each side has
 * its own server and client, and the sides alternate within one run. Prints JSON lines;
 * `bench/README.md` explains them.
 *
 *     npm run bench -- checkout DIRECTORY [--only seq]
 */

import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { connectedSide, inProcessSide, startNodes } from "../support/cluster-sides.ts";
import {
  servedBy,
  startOracleCluster,
  startOraclesOnPostgres,
  startSingleOracle,
} from "../support/oracle-nodes.ts";
import { startPostgres } from "../support/postgres.ts";
import { type Bench, type Place, runBenches } from "../support/rounds.ts";
import { remoteSide, type Side } from "../support/sides.ts";
import { RATES } from "../support/table/latency-rows.ts";

type Subject =
  | `${"" | "cluster-"}${"ts" | "seq"}`
  | "leader-seq"
  | "postgres-seq"
  | `app-${"leader" | "follower"}${"" | "-invoice" | "-read"}`
  | `connect-${"invoice" | "balance"}`
  /** Invoices on the leader, with a delay between the nodes. */
  | `app-${1 | 10}ms`;
type SideName = `${"other" | "this"}-${Subject}`;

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
    warmSeconds: 2,
  }));

const atRates = (subject: Subject): Bench<SideName>[] =>
  RATES.map((perSecond) => ({
    name: `rate-${subject}-${perSecond}`,
    parts: [
      { side: `other-${subject}`, callers: 1, perSecond },
      { side: `this-${subject}`, callers: 1, perSecond },
    ],
    warmSeconds: 2,
  }));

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
    ...(["app-leader-invoice", "app-1ms", "app-10ms"] as const).flatMap(atRates),
  ],
  openSide,
);

async function openSide(side: SideName, place: Place): Promise<Side> {
  const checkout = side.startsWith("other") ? other : undefined;
  const [, caller] = side.split("connect-");
  if (caller !== undefined) {
    return connectedSide(
      await startNodes("app-node.ts", place, 0, checkout),
      caller,
      place,
      checkout,
    );
  }
  if (side.includes("app")) {
    const script =
      checkout === undefined ? "app-node.ts" : join(checkout, "bench/support/app-node.ts");
    const delayMs = Number(/(\d+)ms$/.exec(side)?.[1] ?? 0);
    const nodes = await startNodes(script, place, delayMs);
    const call = delayMs > 0 ? "invoice" : (/invoice|read/.exec(side)?.[0] ?? "put");
    const role = side.includes("follower") ? "follower" : "leader";
    const opened = await inProcessSide("commands", nodes, role, { call });
    // Most code runs once per round, and is compiled only after thousands of them.
    await opened.measure({ callers: 1, perSecond: 1_000, seconds: 12 });
    return opened;
  }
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
