/**
 * Catching up (C1 to C4): a node that is behind fetches decided entries (`facts` in names) from its
 * peers. Unasked, a leader sends only entries that it has in memory. A node that needs older ones
 * asks the leader first, then other peers. So it also learns what is decided while the leader
 * cannot reach it.
 */
import { maxSlot, minSlot, type NodeId, slot } from "../../base/ids.ts";
import { mark } from "../../base/marks.ts";
import { appendMissing, requestSync } from "./acceptor.ts";
import { isConnected } from "./heartbeat.ts";
import { sameBallot } from "./model/ballot.ts";
import type { SnapshotToPull } from "./model/effects.ts";
import type { Entry } from "./model/entry.ts";
import type {
  CatchupHintMessage,
  FetchReplyMessage,
  FetchRequestMessage,
} from "./model/messages.ts";
import type { SnapshotMeta } from "./model/snapshot.ts";
import type { Follower } from "./role-state.ts";
import { advanceDecided } from "./roles.ts";
import { hasRefused, isRefused, isUseful } from "./snapshots.ts";
import type { ReplicaState } from "./state.ts";

/** Entries in one reply to a fetch. More small ones would occupy the sender for over 5 ms. */
export const FETCH_ENTRIES_MAX = 1_000;

export function onCatchupHint(replica: ReplicaState, from: NodeId, m: CatchupHintMessage): void {
  const { role } = replica;
  if (role.type !== "follower" || !sameBallot(m.ballot, replica.promised))
    return replica.drop(from, "catchup-hint", "wrong-role");
  role.hintDecided = maxSlot(role.hintDecided, m.decidedThrough);
  if (replica.decidedThrough >= m.decidedThrough) requestSync(role);
  else if (replica.fetching === undefined) fetchFacts(replica, from);
}

/**
 * C1. Runs every round. Fetches what is missing, unless a fetch still waits for its reply. One that
 * waited too long is given up, and another peer is asked if possible.
 */
export function superviseFetch(replica: ReplicaState, follower: Follower): void {
  const { fetching, options, snapshots } = replica;
  if (snapshots.pulling !== undefined || snapshots.installing !== undefined) return;
  if (fetching !== undefined) {
    if (replica.now - fetching.sentAt < options.retransmitTicks) return;
    replica.fetching = undefined;
    // a search for a snapshot is in progress (S1)
    if (snapshots.offers.size > 0) return seekSnapshot(replica, fetching.from, undefined);
  }
  if (snapshots.missing) return requestOffer(replica);
  const source = bestSource(replica, follower, fetching?.from);
  if (source !== undefined) fetchFacts(replica, source);
}

/**
 * The peer to fetch from. None while the leader is connected and has reported nothing decided
 * beyond the end of this log: it sends the rest unasked. Otherwise the leader, if it is connected;
 * else the connected peer with the highest `decidedThrough`, if that is ahead of this node.
 * `unresponsive` did not reply to the last fetch and is passed over. If no peer is left, a leader
 * that has reported more than this log holds is asked all the same.
 */
function bestSource(
  replica: ReplicaState,
  follower: Follower,
  unresponsive: NodeId | undefined,
): NodeId | undefined {
  const { election } = replica;
  const informed = replica.others.find(
    (id) => id !== unresponsive && isConnected(replica, id) && knowsNewerConfiguration(replica, id),
  );
  if (informed !== undefined) return informed;
  const leader = follower.leader?.node;
  // A leader that is no member here was added by a configuration that this node lacks. Every member
  // that it knows may be gone by now.
  const isUnknown = leader !== undefined && !replica.others.includes(leader);
  if (isUnknown && leader !== unresponsive && follower.hintDecided > replica.decidedThrough)
    return leader;
  const behindLeader = follower.hintDecided > replica.log.last;
  if (leader !== undefined && isConnected(replica, leader)) {
    if (!behindLeader) return undefined;
    if (leader !== unresponsive) return leader;
  }
  let best: NodeId | undefined;
  let most = replica.decidedThrough;
  for (const id of replica.others) {
    const reply = election.replies.get(id);
    if (
      id === unresponsive ||
      reply === undefined ||
      !isConnected(replica, id) ||
      reply.decidedThrough <= most
    )
      continue;
    best = id;
    most = reply.decidedThrough;
  }
  return best ?? (behindLeader ? leader : undefined);
}

/** Such a peer has more decided entries. The leader may have been removed by one of them (M4). */
export function knowsNewerConfiguration(
  { election, configuration }: ReplicaState,
  peer: NodeId,
): boolean {
  return (election.replies.get(peer)?.configVersion ?? 0) > configuration.version;
}

export function fetchFacts(replica: ReplicaState, from: NodeId): void {
  const { pulling, installing } = replica.snapshots;
  // nothing can be stored now, or a snapshot is on its way; a later round tries again
  if (replica.overfull || pulling !== undefined || installing !== undefined) return;
  sendFetch(replica, from, "facts");
}

/**
 * Asks for the decided entries after the last one known here, or for the offer of a snapshot that
 * ends where this log begins, or later.
 */
function sendFetch(replica: ReplicaState, from: NodeId, kind: "facts" | "snapshot"): void {
  const id = replica.nextRequestId();
  const after = kind === "facts" ? replica.decidedThrough : replica.log.compactedThrough;
  replica.fetching = { id, from, kind, after, sentAt: replica.now };
  replica.send(from, {
    type: "fetch-request",
    id,
    kind,
    after,
    afterOrigin: replica.log.originAt(after),
    maxBytes: replica.options.maxFetchBytes,
  });
}

/**
 * S3. Asks the connected peers in turn for the offer of a snapshot: one that replies may have none
 * that helps, for example because it waits for one itself.
 */
function requestOffer(replica: ReplicaState): void {
  const { snapshots, overfull } = replica;
  const connected = replica.others.filter((id) => isConnected(replica, id));
  const next = connected.find((id) => id > (snapshots.lastAsked ?? 0)) ?? connected[0];
  if (next === undefined || overfull) return;
  snapshots.lastAsked = next;
  sendFetch(replica, next, "snapshot");
}

/**
 * S1. Notes that `from` offered a snapshot instead of entries, or did not reply. Before this node
 * pulls a snapshot, it tries every peer that is ahead of it: one may still have the entries, and a
 * follower has more time to send a snapshot than the leader.
 */
function seekSnapshot(
  replica: ReplicaState,
  from: NodeId,
  offered: SnapshotMeta | undefined,
): void {
  const { snapshots, election } = replica;
  const { offers } = snapshots;
  // Nothing can be stored now. A later round begins again; a peer may have the entries then.
  if (replica.overfull) return offers.clear();
  offers.set(from, offered);
  const isAhead = (id: NodeId): boolean =>
    (election.replies.get(id)?.decidedThrough ?? 0) > replica.decidedThrough;
  const next = snapshots.missing
    ? undefined // only a snapshot helps, so the first one offered is pulled
    : replica.others.find((id) => !offers.has(id) && isConnected(replica, id) && isAhead(id));
  if (next !== undefined) return fetchFacts(replica, next);
  const best = bestOffer(replica);
  offers.clear();
  if (best === undefined) return;
  mark("snapshot-pull");
  snapshots.pulling = best;
  replica.pullSnapshot = best;
}

/**
 * The newest snapshot offered; the leader's only if no other peer offered one, and that of a peer
 * whose last one was refused only if there is no other at all: its disk may damage each new one.
 */
function bestOffer(replica: ReplicaState): SnapshotToPull | undefined {
  const { role, snapshots } = replica;
  const leader = role.type === "follower" ? role.leader?.node : undefined;
  const rank = (from: NodeId): number => (hasRefused(replica, from) ? 0 : from === leader ? 1 : 2);
  let best: SnapshotToPull | undefined;
  for (const [from, meta] of snapshots.offers) {
    if (meta === undefined) continue;
    const difference = best === undefined ? 1 : rank(from) - rank(best.from);
    if (best === undefined || difference > 0 || (difference === 0 && meta.slot > best.meta.slot))
      best = { from, meta };
  }
  return best;
}

/**
 * C2. Replies with entries from memory. If decided entries are no longer in memory, the runtime
 * reads them from the disk (`FactsToServe`); if they are compacted, a snapshot is offered. An
 * undecided tail goes only to the candidate that this node has promised.
 */
export function onFetch(replica: ReplicaState, from: NodeId, m: FetchRequestMessage): void {
  const { log, images, options } = replica;
  const { durable } = images;
  const maxBytes = Math.min(m.maxBytes, options.maxFetchBytes);
  const end =
    m.kind === "tail" ? durable.last : minSlot(replica.decidedThrough, replica.storedThrough);
  const through = minSlot(end, slot(m.after + FETCH_ENTRIES_MAX));
  if (m.kind === "tail") {
    if (
      replica.role.type !== "follower" ||
      !sameBallot(m.ballot, replica.promised) ||
      !sameBallot(m.ballot, durable.promised)
    ) {
      return replica.drop(from, "fetch-request", "other-ballot");
    }
    if (m.after > log.last || !log.agrees(m.after, m.afterOrigin))
      return sendReply(replica, from, m, [], "mismatch");
    if (m.after + 1 < log.cachedFrom) return sendReply(replica, from, m, [], "facts-first");
  } else {
    if (m.kind === "snapshot" || m.after < log.compactedThrough)
      return offerSnapshot(replica, from, m);
    if (m.after >= end) return sendReply(replica, from, m, []);
    if (!log.agrees(m.after, m.afterOrigin)) return sendReply(replica, from, m, [], "mismatch");
    if (m.after + 1 < log.cachedFrom) {
      mark("serve-from-disk");
      replica.serve.push({
        to: from,
        id: m.id,
        after: m.after,
        through,
        maxBytes,
        decidedThrough: end,
      });
      return;
    }
  }
  sendReply(replica, from, m, log.slice(m.after, minSlot(through, log.last), maxBytes));
}

/** S1. Offers the newest snapshot: the entries are compacted, or the peer asked for a snapshot. */
function offerSnapshot(replica: ReplicaState, to: NodeId, m: FetchRequestMessage): void {
  const { newest } = replica.snapshots;
  // too old for this peer: take a new one for its next request
  if (newest === undefined || newest.slot < m.after) replica.snapshotWanted = true;
  sendReply(replica, to, m, [], undefined, newest);
}

function sendReply(
  replica: ReplicaState,
  to: NodeId,
  { id, after }: FetchRequestMessage,
  entries: readonly Entry[],
  problem?: FetchReplyMessage["problem"],
  snapshot?: SnapshotMeta,
): void {
  const decidedThrough = minSlot(replica.decidedThrough, replica.storedThrough);
  replica.send(to, { type: "fetch-reply", id, after, entries, decidedThrough, problem, snapshot });
}

/**
 * C3, C4. A follower takes decided entries, then requests more of them, or a sync from its leader.
 * A candidate's fetch ends in `candidate.ts`; a leader fetches nothing (P7).
 */
export function onFactsFetched(
  replica: ReplicaState,
  follower: Follower,
  from: NodeId,
  m: FetchReplyMessage,
): void {
  const { fetching } = replica;
  if (
    fetching === undefined ||
    fetching.from !== from ||
    fetching.id.boot !== m.id.boot ||
    fetching.id.count !== m.id.count
  ) {
    return replica.drop(from, "fetch-reply", "unknown-request");
  }
  replica.fetching = undefined;
  if (m.problem !== undefined) {
    if (m.problem === "mismatch" && fetching.after <= m.decidedThrough)
      replica.halt(
        `slot ${fetching.after} is decided here, but node ${from} has another entry there: one of the two disks is damaged`,
      );
    return;
  }
  if (replica.room === "none") return replica.drop(from, "fetch-reply", "no-room");
  if (m.snapshot !== undefined && isUseful(replica, m.snapshot)) {
    const offered = isRefused(replica, from, m.snapshot) ? undefined : m.snapshot;
    return seekSnapshot(replica, from, offered);
  }
  // The peer may have compacted the entries and lost its snapshot: another one may have either.
  const hasNone = m.entries.length === 0 && replica.decidedThrough < m.decidedThrough;
  if (hasNone || (m.entries.length === 0 && replica.snapshots.offers.size > 0))
    return seekSnapshot(replica, from, undefined);
  replica.snapshots.offers.clear();
  if (m.entries.length > 0 && !follower.synced) mark("facts-while-unsynced");
  if (!ingestFacts(replica, m.entries)) return;
  if (m.entries.length > 0 && replica.decidedThrough < m.decidedThrough) fetchFacts(replica, from);
  else if (
    follower.leader !== undefined &&
    (!follower.synced || follower.match < replica.decidedThrough)
  )
    requestSync(follower);
}

/**
 * C3. Puts decided entries into this log, in place of undecided ones at the same slots. `accepted`
 * does not change, because decided entries may come from several leaders. So no new ballot explains
 * why entries were removed, and `cut` counts the removal (I3).
 *
 * @returns false if a record does not continue the log; this node is then halted.
 */
export function ingestFacts(replica: ReplicaState, entries: readonly Entry[]): boolean {
  const { log } = replica;
  let end = replica.decidedThrough;
  for (const entry of entries) {
    if (entry.slot <= end) continue;
    if (entry.slot !== end + 1) return true; // a gap: nothing after it can be used
    if (entry.slot <= log.last && !log.agrees(entry.slot, entry.origin)) {
      mark("facts-truncate");
      replica.truncateFrom(entry.slot);
      replica.cut += 1;
    }
    if (!appendMissing(replica, [entry])) return false;
    end = slot(end + 1);
    advanceDecided(replica, end);
  }
  return true;
}
