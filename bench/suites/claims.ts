/**
 * Measures the cost of a claim by comparing `getSeq()` on one key with and without a new claim per
 * call, on a single server and on a three-node cluster. The sides alternate within one run. Prints
 * JSON lines; `bench/README.md` explains them.
 *
 *     npm run bench -- claims
 */
import type { BenchCluster } from "../support/clusters.ts";
import { servedBy, startOracleCluster, startSingleOracle } from "../support/oracle-nodes.ts";
import { type Bench, type Place, runBenches } from "../support/rounds.ts";
import { remoteSide, type Side } from "../support/sides.ts";

/**
 * `claimed` claims end in a counter, `random` claims have no common prefix, and `dated` claims are
 * random and also have a `since`.
 */
type Kind = "claimed" | "random" | "dated";
type Prefix = "" | "cluster-";
/** A `-plain` side calls the same server without claims. */
type SideName = `${Prefix}${Kind}${"" | "-plain"}`;

/** Most code runs only once per batch of callers, so V8 takes seconds to optimise it. */
const warmSeconds = 5;

const bench = (prefix: Prefix, kind: Kind, callers: number): Bench<SideName> => ({
  name: `${prefix}${kind === "claimed" ? "claims" : kind}-${callers}`,
  parts: [
    { side: `${prefix}${kind}-plain`, callers },
    { side: `${prefix}${kind}`, callers },
  ],
  ...(callers > 1 && { warmSeconds }),
});

/** Both sides share the same servers, because only one side is measured at a time. */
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
