/** Leadership transfers: their outcome, and the one that precedes a graceful shutdown. */
import type { Epoch } from "../../lib/base/epoch.ts";
import { failpoint, failpointsArmed } from "../../lib/base/failpoints.ts";
import type { NodeId } from "../../lib/base/ids.ts";
import type { Logger } from "../../lib/base/logger.ts";
import type { Watched } from "../../lib/base/watched.ts";
import type { Leadership } from "../../log.ts";
import type { TransferFailure } from "../core/model/effects.ts";
import type { ResolvedNodeOptions } from "./options.ts";
import type { NodeStatus } from "./status.ts";

/** The result of `PaxosNode.transferLeadership`. */
export type TransferOutcome =
  /**
   * This node no longer leads. `leader` is the new leader, or undefined if this node did not learn
   * of one in time.
   */
  | { readonly type: "transferred"; readonly leader: NodeId | undefined }
  /**
   * Nothing has changed. The reason is one of:
   * - `not-leader`: this node does not lead.
   * - `transferring`: another transfer is in progress.
   * - `no-successor`: no voter took over in time. This node still leads and accepts proposals
   *   again.
   * - `closed`: this node has stopped.
   */
  | { readonly type: "not-transferred"; readonly reason: TransferFailure | "closed" };

/** The part of `PaxosNode` that a handover uses. */
interface LeavingNode {
  readonly node: NodeId;
  status(): NodeStatus;
  transferLeadership(): Promise<TransferOutcome>;
}

/** Returns immediately if the node does not lead, or if no other node can take over. */
export async function handOver(node: LeavingNode, logger: Logger): Promise<void> {
  if (node.status().members.length === 1) return;
  if (failpointsArmed()) await failpoint("handover/before");
  let outcome = await node.transferLeadership();
  // The chosen successor was lost, and this node was elected again.
  while (outcome.type === "transferred" && outcome.leader === node.node) {
    outcome = await node.transferLeadership();
  }
  if (failpointsArmed()) await failpoint("handover/after");
  if (outcome.type === "transferred") {
    logger.info({ event: "handover", leader: outcome.leader }, "leadership was handed over");
  } else if (outcome.reason !== "not-leader") {
    logger.warn(
      { event: "handover-failed", reason: outcome.reason },
      "no node took over leadership; an election follows",
    );
  }
}

/**
 * Returns the first leader after `epoch`, or undefined if this node learns of none within the
 * duration of an election.
 */
export async function findLeaderAfter(
  epoch: Epoch,
  leaderships: Watched<Leadership>,
  { core, timers, storage }: ResolvedNodeOptions,
): Promise<NodeId | undefined> {
  const late = new AbortController();
  const stop = timers.after((core.campaignTicks + 2 * core.electionTicks) * core.tickMs, () =>
    late.abort(),
  );
  try {
    for await (const leadership of leaderships.values(late.signal)) {
      if (leadership.role === "leader" && leadership.epoch > epoch) return storage.node;
      if (
        leadership.role === "follower" &&
        leadership.leader !== undefined &&
        leadership.leader.epoch > epoch
      ) {
        return leadership.leader.node;
      }
    }
    return undefined;
  } finally {
    stop();
  }
}
