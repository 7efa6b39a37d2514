/** The members of a small cluster, and what its leader has heard from them. */
import { type NodeId, slot } from "../../../src/lib/base/ids.ts";
import { reportChange } from "../../../src/paxos/core/membership.ts";
import { BALLOT_ZERO } from "../../../src/paxos/core/model/ballot.ts";
import type { Member } from "../../../src/paxos/core/model/configuration.ts";
import type { ReplicaState } from "../../../src/paxos/core/state.ts";
import { storageOf } from "./frozen.ts";

/** The role of each node, starting with node 1. A node that is not a founder joins later (M8). */
export type Founders = readonly (Member["role"] | "joins")[];

export function membersOf(founders: Founders): readonly Member[] {
  return founders.flatMap((role, index) => {
    const id = (index + 1) as NodeId;
    return role === "joins" ? [] : [{ id, storageId: storageOf(id), role, address: "", prio: 0 }];
  });
}

/**
 * Simulates the heartbeat replies that scopes omit. A leader changes the membership only if these
 * show that enough members are connected, and know that the current configuration is decided (M2,
 * M6).
 */
export function hearFrom(replica: ReplicaState, informed: readonly NodeId[]): void {
  const { configuration, election, now, role } = replica;
  for (const id of replica.others) {
    election.replies.set(id, {
      round: 0,
      arrivedAt: now,
      roundTripTicks: 0,
      promised: BALLOT_ZERO,
      leader: undefined,
      happy: false,
      hasRoom: true,
      configVersion: 0,
      decidedThrough: informed.includes(id) ? configuration.slot : slot(0),
      last: slot(0),
    });
  }
  if (role.type === "leader") reportChange(replica, role);
}
