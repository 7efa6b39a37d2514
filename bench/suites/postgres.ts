/**
 * Compares two `tsoracle serve postgres` processes with a counter row in the same PostgreSQL server.
 * Prints JSON lines; `bench/README.md` explains them. `standalone-failover --driver postgres`
 * measures the time until another server leads.
 *
 *     npm run bench -- postgres --seconds 3 --rounds 5
 */
import type { BenchCluster } from "../support/clusters.ts";
import { servedBy, startOraclesOnPostgres } from "../support/oracle-nodes.ts";
import { counterRow, startPostgres } from "../support/postgres.ts";
import { type Bench, type Place, runBenches } from "../support/rounds.ts";
import { remoteSide, type Side } from "../support/sides.ts";

/** The caller in `caller.ts` for each side of the oracle. Each claim is as random as a UUID. */
const CALLERS = { seq: "shared", claims: "random", ts: "client" } as const;
type SideName = "counter-row" | keyof typeof CALLERS;

const versusRow = (side: "seq" | "claims", callers: number, atLeast?: number): Bench<SideName> => ({
  name: `${side}-${callers}`,
  parts: [
    { side: "counter-row", callers },
    { side, callers },
  ],
  ...(atLeast !== undefined && { aim: { figure: "perSecond", atLeast } }),
});

let database: Promise<string | undefined> | undefined;
/** All sides of the oracle share its servers. */
let oracles: Promise<BenchCluster> | undefined;

await runBenches<SideName>(
  [
    versusRow("seq", 1, 0.5),
    versusRow("seq", 64, 10),
    { name: "ts-1", parts: [{ side: "ts", callers: 1 }] },
    { name: "ts-1024", parts: [{ side: "ts", callers: 1_024 }] },
    versusRow("claims", 1),
    versusRow("claims", 64),
  ],
  openSide,
);

async function openSide(side: SideName, place: Place): Promise<Side | undefined> {
  database ??= startPostgres();
  const url = await database;
  if (url === undefined) return undefined;
  if (side === "counter-row") return counterRow(url, place.directory);
  oracles ??= startOraclesOnPostgres({ ...place, flags: ["--claims-max", "10000000"] }, url);
  const served = { ...servedBy(await oracles), profile: place.profile };
  return remoteSide(side === "ts" ? "timestamps" : "numbers", served, CALLERS[side]);
}
