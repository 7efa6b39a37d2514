/**
 * Fast elections after a follower has lost its leader, either because their connection has closed
 * (E6) or because the leader has been silent for an election timeout (E9). In both cases, the
 * follower polls its peers, and campaigns without the delay of E4. This affects only timing.
 */
import type { NodeId } from "../../lib/base/ids.ts";
import { isConnected } from "./heartbeat.ts";
import { mark } from "./marks.ts";
import { awaitsPauseOf } from "./pause.ts";
import type { Follower } from "./role-state.ts";
import type { LeaderLoss, ReplicaState } from "./state.ts";

/** E6. Starts polling the peers, and allows a campaign after `waitTicks`. */
export function noteLeaderLoss(
  replica: ReplicaState,
  cause: LeaderLoss["cause"],
  waitTicks: number,
): void {
  const { election, options, now, random } = replica;
  const campaignFrom = now + waitTicks + random.below(3);
  election.leaderLoss = {
    cause,
    until: campaignFrom + options.hintTicks,
    fromRound: election.heartbeatRound + 1,
    campaignFrom,
  };
}

/** E9. Any message ends the leader's silence, because its heartbeats may be queued behind data. */
export function noteMessageFrom({ role, election, now }: ReplicaState, peer: NodeId): void {
  if (role.type !== "follower" || role.leader?.node !== peer) return;
  election.leaderSilentSince = now;
  // A leader that returns from an outage needs a round to become happy again.
  if (election.leaderLoss?.cause === "silence") election.leaderLoss = undefined;
}

/** E9. Runs every round, and treats the leader as lost once in each period of silence. */
export function superviseSilence(replica: ReplicaState, { leader }: Follower): void {
  const { election, options, now } = replica;
  if (leader === undefined || election.leaderSilentSince === undefined) return;
  if (awaitsPauseOf(replica, leader.node)) {
    election.leaderSilentSince = now; // E7: announced silence does not count
    return;
  }
  if (isConnected(replica, leader.node) || election.leaderLoss !== undefined) return;
  const roundTripTicks = election.replies.get(leader.node)?.roundTripTicks ?? 0;
  const leftTicks = election.leaderSilentSince + options.electionTicks + 2 * roundTripTicks - now;
  // The poll begins in the last round before the timeout, so that it adds no delay.
  if (leftTicks > options.heartbeatTicks) return;
  mark("leader-silent");
  election.leaderSilentSince = undefined;
  noteLeaderLoss(replica, "silence", Math.max(0, leftTicks));
}

/**
 * E6. Whether a quorum has replied since the leader was lost. The caller has checked that none of
 * these voters has a working leader either.
 */
export function mayCampaignAfterLoss(
  replica: ReplicaState,
  connected: readonly NodeId[],
  { campaignFrom, fromRound }: LeaderLoss,
): boolean {
  const { election, options, now } = replica;
  // This is long enough for a candidate that was just promised to win and show that it leads.
  const shortGrace = Math.min(
    election.graceUntil,
    election.graceSince + Math.ceil(1.5 * options.heartbeatTicks),
  );
  if (now < campaignFrom || (election.graceFor !== undefined && now < shortGrace)) return false;
  const agreeing = connected.filter(
    (id) => (election.replies.get(id)?.round ?? 0) >= fromRound,
  ).length;
  return agreeing + 1 >= replica.quorum;
}
