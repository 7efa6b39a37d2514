/** Injects a failure into a node while its cluster is being formed. */

import { type ClusterOptions, NODES, OracleCluster } from "../processes/oracle-cluster.ts";
import { ArmedNode, type SiteCount } from "../processes/programs/failing-node.ts";
import { type Injection, isFatal, prngOf } from "./injection.ts";
import { waitForFailure } from "./outcome.ts";

export interface Formed {
  readonly cluster: OracleCluster;
  readonly count: SiteCount;
}

/** Starts a cluster, and returns when all of its nodes run in spite of the failure. */
export async function formCluster(
  options: ClusterOptions,
  injection: Injection,
  seed: number,
): Promise<Formed> {
  const { failure } = injection;
  const prng = prngOf(seed, injection);
  const victim = prng.pick(NODES); // node 1 draws the charter, the others pledge
  const cluster = await OracleCluster.start({
    ...options,
    env: (node) => (node === victim ? ArmedNode.atStart(failure, { seed }) : undefined),
  });
  const armed = ArmedNode.startedWith(cluster.process(victim), failure);
  cluster.node(victim).mayEnd = isFatal(injection);
  await waitForFailure([armed], prng);
  await armed.order({ type: "release" });
  await armed.order({ type: "disarm" });
  if (armed.isEnding) {
    armed.checkEnd(await cluster.ended(victim));
    cluster.restart(victim);
  }
  cluster.node(victim).mayEnd = false;
  return { cluster, count: armed.count };
}
