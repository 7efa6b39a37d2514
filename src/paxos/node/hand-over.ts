/** The leadership transfer that precedes a graceful shutdown. */
import { failpoint, failpointsArmed } from "../../base/failpoints.ts";
import type { Logger } from "../../base/logger.ts";
import type { PaxosNode } from "./node.ts";

/** Returns immediately if the node does not lead, or if no other node can take over. */
export async function handOver(node: PaxosNode, logger: Logger): Promise<void> {
  if (node.status().members.length === 1) return;
  if (failpointsArmed()) await failpoint("handover/before");
  let outcome = await node.transferLeadership();
  // The chosen successor was lost, and this node was elected again.
  while (outcome.type === "transferred" && outcome.leader === node.node)
    outcome = await node.transferLeadership();
  if (failpointsArmed()) await failpoint("handover/after");
  if (outcome.type === "transferred")
    logger.info({ event: "handover", leader: outcome.leader }, "leadership was handed over");
  else if (outcome.reason !== "not-leader")
    logger.warn(
      { event: "handover-failed", reason: outcome.reason },
      "no node took over leadership; an election follows",
    );
}
