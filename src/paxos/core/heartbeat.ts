/**
 * Heartbeats: rounds of requests and replies (E1, E2). Only a reply proves that a link works in
 * both directions.
 */
import type { NodeId } from "../../lib/base/ids.ts";
import { learnDecided, requestSync } from "./acceptor.ts";
import { durableVote } from "./durable-replies.ts";
import { sameBallot } from "./model/ballot.ts";
import type { HeartbeatMessage, HeartbeatReplyMessage, PauseMessage } from "./model/messages.ts";
import { isRecent, replyValidTicks, slowestTicks } from "./pace.ts";
import { announcedMs, notePause } from "./pause.ts";
import type { ReplicaState } from "./state.ts";

/** Opens a round. A reply to it proves that the link worked after this moment. */
export function openRound(replica: ReplicaState): void {
  const { election, options } = replica;
  election.heartbeatRound += 1;
  election.openedAt.set(election.heartbeatRound, replica.now);
  const keptTicks = replyValidTicks(replica) + slowestTicks(replica);
  for (const [round, openedAt] of election.openedAt) {
    if (replica.now - openedAt <= keptTicks) break; // in order of opening
    election.openedAt.delete(round);
  }
  election.nextRoundAt =
    replica.now +
    // E6: rounds are five times as frequent after the leader was lost
    (election.leaderLoss === undefined
      ? options.heartbeatTicks
      : Math.max(1, Math.floor(options.heartbeatTicks / 5)));
  sendHeartbeats(replica, replica.others);
}

export function sendHeartbeats(replica: ReplicaState, targets: readonly NodeId[]): void {
  const { role, election } = replica;
  const heartbeat: HeartbeatMessage = {
    type: "heartbeat",
    round: election.heartbeatRound,
    ballot: role.type === "leader" ? role.ballot : undefined,
    decidedThrough: replica.decidedThrough,
    readSeq: role.type === "leader" ? role.reads.seq : 0,
    configVersion: replica.configuration.version,
  };
  const ms = announcedMs(replica);
  const message = ms === 0 ? heartbeat : ({ ...heartbeat, type: "pause", ms } as const);
  for (const to of targets) if (to !== replica.node) replica.send(to, message);
}

/** E2. Replies to a heartbeat. A heartbeat from the leader also reports what is decided. */
export function onHeartbeat(
  replica: ReplicaState,
  from: NodeId,
  m: HeartbeatMessage | PauseMessage,
): void {
  const { role, images, claims } = replica;
  const fromLeader =
    m.ballot !== undefined && m.ballot.node === from && sameBallot(m.ballot, replica.promised);
  if (fromLeader && role.type === "follower") {
    role.leader = m.ballot;
    replica.election.leaderHeardAt = replica.now;
    learnDecided(replica, role, m.decidedThrough);
    // D3: a delayed sync can put a restarted follower in step before entries that it has already
    // acknowledged. An idle leader would never confirm them.
    if (replica.decidedThrough < Math.min(m.decidedThrough, replica.log.last)) requestSync(role);
  }
  notePause(replica, from, m);
  const peer = role.type === "leader" ? role.peers.get(from) : undefined;
  // D3: send what is decided now, even if this node's clock has stopped.
  if (peer !== undefined) peer.decideFrom = replica.now;
  const { durable } = images;
  const followed = role.type === "follower" ? role.leader : undefined;
  replica.send(from, {
    type: "heartbeat-reply",
    round: m.round,
    // This may not be durable yet. It only shows that this node has promised no higher ballot.
    promised: replica.promised,
    leader: role.type === "leader" ? role.ballot : followed,
    happy: replica.election.happy,
    hasRoom: replica.room === "enough",
    configVersion: replica.configuration.version,
    decidedThrough: durable.decidedThrough,
    last: durable.last,
    accepted: durableVote(replica),
    readSeq: fromLeader ? m.readSeq : 0,
    seen: claims.get(from),
  });
}

/**
 * Records a reply.
 *
 * @returns false if the reply is too old to prove anything about the link.
 */
export function noteReply(replica: ReplicaState, from: NodeId, m: HeartbeatReplyMessage): boolean {
  const { election } = replica;
  const openedAt = election.openedAt.get(m.round);
  if (openedAt === undefined || m.round < (election.repliesValidFrom.get(from) ?? 0)) return false;
  const newest = election.replies.get(from);
  if (newest !== undefined && newest.round > m.round) return false;
  // A late reply may come from a process that was suspended, and must not delay a failover (E6).
  const replyTicks =
    replica.now - openedAt <= replyValidTicks(replica) ? replica.now - openedAt : 0;
  election.replyTicks.set(from, Math.max(replyTicks, 0.98 * (election.replyTicks.get(from) ?? 0)));
  // Only the first reply to a round measures its round trip. A further one is a duplicate, or
  // answers a heartbeat that a read sent later in the round, and would make the link look slow.
  const arrivedAt = newest?.round === m.round ? newest.arrivedAt : replica.now;
  const { round, promised, leader, happy, hasRoom, configVersion, decidedThrough, last } = m;
  election.replies.set(from, {
    round,
    arrivedAt,
    roundTripTicks: arrivedAt - openedAt,
    promised,
    leader,
    happy,
    hasRoom,
    configVersion,
    decidedThrough,
    last,
  });
  return true;
}

/** E1. Whether `peer` has recently replied to a new round. */
export function isConnected(replica: ReplicaState, peer: NodeId): boolean {
  const reply = replica.election.replies.get(peer);
  return reply !== undefined && isRecent(replica, reply);
}

export function connectedVoters(replica: ReplicaState): readonly NodeId[] {
  return replica.voters.filter((id) => id !== replica.node && isConnected(replica, id));
}
