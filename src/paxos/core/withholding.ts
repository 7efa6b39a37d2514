/**
 * S6. Withholds entries from a peer that is behind a protecting snapshot. That snapshot includes an
 * entry without a witness, which a peer with another release could decide differently, and unnoticed.
 * The log keeps these entries, so that one damaged snapshot still loses no data (S4).
 */
import type { Slot } from "../../lib/base/ids.ts";
import { invariant } from "../../lib/base/invariant.ts";
import type { ReplicaState } from "./state.ts";

export function onSnapshotProtects(replica: ReplicaState, through: Slot): void {
  invariant(through <= replica.decidedThrough, "only decided entries are withheld (S6)", {
    through,
  });
  replica.snapshots.protectedThrough = through;
}

/**
 * Whether a peer must receive a snapshot instead of the entries after this slot. If the protecting
 * snapshot is lost (S5), the entries are all that this node can send.
 */
export function isWithheld({ snapshots }: ReplicaState, after: Slot): boolean {
  return after < snapshots.protectedThrough && after < (snapshots.newest?.slot ?? 0);
}

/** Whether the entries after this slot can be sent to a peer from memory. */
export function canSendFromMemory(replica: ReplicaState, after: Slot): boolean {
  return after + 1 >= replica.log.cachedFrom && !isWithheld(replica, after);
}
