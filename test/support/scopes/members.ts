/** The members of a small cluster, and what its leader has heard from them. */
import { type NodeId, slot } from "../../../src/base/ids.ts";
import { reportChange } from "../../../src/paxos/core/membership.ts";
import { BALLOT_ZERO } from "../../../src/paxos/core/model/ballot.ts";
import type { Member } from "../../../src/paxos/core/model/configuration.ts";
import type { ReplicaState } from "../../../src/paxos/core/state.ts";
import { storageOf } from "./frozen.ts";

/** By node, from 1. A node that is no founder has a disk that joins (rule M8). */
export type Founders = readonly (Member["role"] | "joins")[];

export function membersOf(founders: Founders): readonly Member[] {
  return founders.flatMap((role, index) => {
    const id = (index + 1) as NodeId;
    return role === "joins" ? [] : [{ id, storageId: storageOf(id), role, address: "", prio: 0 }];
  });
}

/**
 * M2, M6. A leader changes the members only if enough of them are connected and know that the
 * present ones are decided. Heartbeats tell it that, which a scope has no messages for.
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
