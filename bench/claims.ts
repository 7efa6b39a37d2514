/**
 * The cost of a claim: `getSeq()` of one key with a new claim for each call, beside `getSeq()`
 * without, on a single server and on a cluster of three. Both sides take turns in one run. Prints
 * JSON lines; `bench/README.md` explains them.
 *
 *     npm run bench:claims
 */
import type { BenchCluster } from "./clusters.ts";
import { servedBy, startOracleCluster, startSingleOracle } from "./oracle-nodes.ts";
import { type Bench, type Place, runBenches } from "./rounds.ts";
import { remoteSide, type Side } from "./sides.ts";

type Caller = "shared" | "claimed" | "random" | "dated";
type SideName = Caller | `cluster-${Caller}`;

const aim = { figure: "perSecond", atLeast: 0.7 } as const;
/** `claimed` end in a counter. `random` have nothing in common, and `dated` a `since`, too. */
const bench = (prefix: "" | "cluster-", caller: Caller, callers: number): Bench<SideName> => ({
  name: `${prefix}${caller === "claimed" ? "claims" : caller}-${callers}`,
  parts: [
    { side: `${prefix}shared`, callers },
    { side: `${prefix}${caller}`, callers },
  ],
  ...(callers > 1 && { aim }),
});

/** Both sides ask the same servers, because only one of them is measured at a time. */
const servers = new Map<typeof startSingleOracle, Promise<BenchCluster>>();

await runBenches(
  (["", "cluster-"] as const).flatMap((prefix) => [
    ...[1, 64, 256].map((callers) => bench(prefix, "claimed", callers)),
    bench(prefix, "random", 256),
    bench(prefix, "dated", 256),
  ]),
  openSide,
);

async function openSide(side: SideName, place: Place): Promise<Side> {
  const caller = side.replace("cluster-", "");
  const start = side.startsWith("cluster-") ? startOracleCluster : startSingleOracle;
  const server = servers.get(start) ?? start({ ...place, flags: ["--claims-max", "10000000"] });
  servers.set(start, server);
  return remoteSide("numbers", { ...servedBy(await server), profile: place.profile }, caller);
}
