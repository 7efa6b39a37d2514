/** What the node answers to its supervisor, and to a load balancer. */

import { cutOff, NOT_FORMED } from "../server/rpc/diagnosis.ts";
import { readinessOf } from "../server/rpc/readiness.ts";
import type { ServerReadings } from "../server/rpc/readings.ts";

export interface NodeState {
  /** Absent while the node opens its data. */
  readonly readings: ServerReadings | undefined;
  /** Why the node has stopped by itself. */
  readonly fault: string | undefined;
  /** The node was told to stop. */
  readonly isStopping: boolean;
}

export interface Health {
  readonly isHealthy: boolean;
  /** A sentence for an operator. */
  readonly text: string;
}

/**
 * Whether a restart would not help. An answer also shows that the event loop turns. A full or slow
 * disk and a missing quorum are no reason: a restart would cost the cluster another node.
 */
export function liveness({ fault }: Pick<NodeState, "fault">): Health {
  return fault === undefined
    ? { isHealthy: true, text: "this node is running" }
    : { isHealthy: false, text: `this node has stopped: ${fault}` };
}

/** Whether clients can use this node; with `mustLead`, whether it is the one that serves. */
export function readiness(
  { readings, fault, isStopping }: NodeState,
  { mustLead }: { readonly mustLead: boolean },
): Health {
  if (fault !== undefined) return liveness({ fault });
  if (isStopping) return { isHealthy: false, text: "this node is shutting down" };
  if (readings === undefined) return { isHealthy: false, text: "this node is opening its data" };
  const { isReady, reason } = readinessOf(readings);
  if (!isReady) return { isHealthy: false, text: [reason, ...causes(readings)].join("; ") };
  return { isHealthy: readings.serving || !mustLead, text: reason };
}

/** Why a node knows no leader. */
function causes({ log, lastFault, store }: ServerReadings): readonly string[] {
  const urgent = store?.warnings.filter(({ severity }) => severity === "urgent") ?? [];
  if (log === undefined)
    return [...(lastFault === undefined ? [] : [lastFault]), ...urgent.map((each) => each.problem)];
  const restoring = log.work.find(({ type }) => type === "restoring" || type === "receiving");
  return [
    ...(log.role === "forming" ? [NOT_FORMED] : []),
    ...log.problems,
    ...log.peers
      .filter(({ connected }) => !connected)
      .map(({ node, problem }) => cutOff(["this node"], node, problem)),
    ...(restoring === undefined ? [] : [`it is ${restoring.type} a snapshot`]),
  ];
}
