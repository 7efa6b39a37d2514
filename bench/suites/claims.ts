/**
 * The cost of a claim: `getSeq()` of one key with a new claim for each call, beside `getSeq()`
 * without, on a single server and on a cluster of three. Both sides take turns in one run. Prints
 * JSON lines; `bench/README.md` explains them.
 *
 *     npm run bench -- claims
 */
import type { BenchCluster } from "../support/clusters.ts";
import { servedBy, startOracleCluster, startSingleOracle } from "../support/oracle-nodes.ts";
import { type Bench, type Place, runBenches } from "../support/rounds.ts";
import { remoteSide, type Side } from "../support/sides.ts";

/**
 * `claimed` end in a counter. `random` have nothing in common, and `dated` a `since`, too.
 */
type Kind = "claimed" | "random" | "dated";
type Prefix = "" | "cluster-";
/** `plain`: calls without claims to the same server. */
type SideName = `${Prefix}${Kind}${"" | "-plain"}`;

/** Most code runs once for all callers of a turn, so V8 takes seconds to compile it. */
const warmSeconds = 5;

const bench = (prefix: Prefix, kind: Kind, callers: number): Bench<SideName> => ({
  name: `${prefix}${kind === "claimed" ? "claims" : kind}-${callers}`,
  parts: [
    { side: `${prefix}${kind}-plain`, callers },
    { side: `${prefix}${kind}`, callers },
  ],
  ...(callers > 1 && { warmSeconds }),
});

/** Both sides ask the same servers, because only one of them is measured at a time. */
const servers = new Map<string, Promise<BenchCluster>>();

await runBenches(
  (["", "cluster-"] as const).flatMap((prefix) => [
    ...[1, 64, 256].map((callers) => bench(prefix, "claimed", callers)),
    bench(prefix, "random", 256),
    bench(prefix, "dated", 256),
  ]),
  openSide,
);

async function openSide(side: SideName, place: Place): Promise<Side> {
  const name = side.replace("-plain", "");
  const caller = side === name ? name.replace("cluster-", "") : "shared";
  const start = name.startsWith("cluster-") ? startOracleCluster : startSingleOracle;
  const server = servers.get(name) ?? start({ ...place, flags: ["--claims-max", "10000000"] });
  servers.set(name, server);
  return remoteSide("numbers", { ...servedBy(await server), profile: place.profile }, caller);
}
