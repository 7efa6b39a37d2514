/**
 * Replication from a leader to its peers: a sync first (A1), then accepts within a window (A3).
 * A message is sent again only if it is known to be lost (A6). Only entries in memory are sent.
 */
import { maxSlot, minSlot, type NodeId, type Slot, slot } from "../../lib/base/ids.ts";
import { logState } from "./durable-replies.ts";
import { ENTRY_BYTES } from "./log.ts";
import { mark } from "./marks.ts";
import { BALLOT_ZERO, compareBallots, sameBallot } from "./model/ballot.ts";
import type { Entry } from "./model/entry.ts";
import type { LogState } from "./model/messages.ts";
import { type LogPoint, pointOf } from "./model/snapshot.ts";
import { extendForLinks } from "./pace.ts";
import type { Candidate, Leader, Peer } from "./role-state.ts";
import { becomeFollower } from "./roles.ts";
import type { ReplicaState } from "./state.ts";
import { canSendFromMemory } from "./withholding.ts";

/** Larger batches save nothing more, so they are sent without waiting for the tick (A7). */
const DEFERRED_MAX = { entries: 64, bytes: 256 * 1024 };

export function newPeer(id: NodeId, tick: number): Peer {
  return {
    id,
    state: "unpromised",
    match: slot(0),
    next: slot(1),
    syncThrough: slot(0),
    info: undefined,
    boot: 0,
    inflight: [],
    inflightBytes: 0,
    isResending: false,
    lastSent: undefined,
    wasProbed: false,
    hinted: slot(0),
    blocked: false,
    pausedUntil: 0,
    progressAt: tick,
    sentDecided: slot(0),
    decideFrom: Number.POSITIVE_INFINITY,
    waitsUntil: 0,
    batchesUntil: 0,
    suspect: false,
    readAck: 0,
    readLateAt: 0,
    promiseShownFrom: 0,
  };
}

/** P1, A0. Sent by a candidate, and by a leader to members that have not promised it yet. */
export function askForPromise(replica: ReplicaState, role: Candidate | Leader, to: NodeId): void {
  const { accepted, last, lastOrigin, decidedThrough } = logState(replica);
  replica.send(to, {
    type: "prepare",
    ballot: role.ballot,
    decidedThrough,
    accepted,
    last,
    lastOrigin,
    transferFrom: role.transferFrom,
  });
}

/**
 * A1. Sends this log to the peer, starting from the last entry that both logs are known to share,
 * or tells the peer to catch up first. The whole adopted tail goes in one message. With only part
 * of it, the peer's log would outrank a longer log of an earlier leader at the next election, and
 * decided entries could be lost (INV-6).
 *
 * @returns false if the peer has decided entries that this log lacks. A later leader decided them,
 * and this node has stepped down.
 */
export function syncPeer(replica: ReplicaState, role: Leader, peer: Peer, info: LogState): boolean {
  const { log, options } = replica;
  if (info.decidedThrough > log.last || !log.agrees(info.decidedThrough, info.decidedOrigin)) {
    mark("deposed-by-info");
    becomeFollower(replica, "deposed");
    return false;
  }
  if (peer.state === "unpromised") peer.promiseShownFrom = replica.election.heartbeatRound + 1;
  peer.info = info;
  peer.progressAt = replica.now;
  clearInflight(peer);
  const base = syncBase(replica, role, info);
  // The acknowledgement of a sync that ends before `match` would be ignored as outdated.
  const needed = maxSlot(role.floor, maxSlot(base, peer.match));
  // A peer can fetch only decided entries, so the undecided ones go in one sync of any length. The
  // limit on undecided bytes bounds it, except for `start` entries of leaders that decided nothing.
  const decidedBytes = log.bytesBetween(base, minSlot(needed, replica.decidedThrough));
  const tooLong =
    decidedBytes > options.maxAcceptBytes ||
    (decidedBytes > 0 && log.bytesBetween(base, needed) > options.maxSyncBytes);
  if (!canSendFromMemory(replica, base) || tooLong) {
    switchToCatchup(replica, role, peer);
    return true;
  }
  const through = maxSlot(
    needed,
    log.slice(base, log.last, options.maxAcceptBytes).at(-1)?.slot ?? base,
  );
  const entries = log.slice(base, through, Number.MAX_SAFE_INTEGER);
  peer.state = "syncing";
  peer.next = slot(base + 1);
  noteSent(peer, entries, replica.now);
  peer.syncThrough = through;
  peer.sentDecided = replica.decidedThrough;
  replica.send(peer.id, {
    type: "sync",
    ballot: role.ballot,
    base,
    baseOrigin: log.originAt(base),
    entries,
    floor: role.floor,
    decidedThrough: replica.decidedThrough,
  });
  return true;
}

/**
 * A6. Whether a sync-request may have crossed the sync. A follower repeats its request until the
 * sync arrives, but requests a sync from its last decided entry if a sync or its probe did not fit.
 */
export function isSyncInFlight(peer: Peer, request: LogState): boolean {
  const { state, info, wasProbed } = peer;
  // An acknowledgement from before the sync makes the peer `streaming`, so the leader probes with an
  // accept. If the sync was lost, the follower answers with an ordinary request, which must be served.
  if (state === "streaming") {
    return peer.match < peer.syncThrough && !wasProbed && !isFromDecided(request);
  }
  if (state !== "syncing" || info === undefined) return false;
  return !isFromDecided(request) || (isFromDecided(info) && !wasProbed);
}

/** No log has this accepted ballot, not even that of a new disk. */
function isFromDecided({ accepted }: LogState): boolean {
  return sameBallot(accepted, BALLOT_ZERO);
}

/**
 * Two logs with the same accepted ballot are prefixes of one log. Otherwise the two logs are only
 * known to share the decided entries. The receiver checks the origin at the base.
 */
function syncBase({ log }: ReplicaState, role: Leader, info: LogState): Slot {
  const isSameBallot = sameBallot(info.accepted, role.ballot);
  if (!isSameBallot && !sameBallot(info.accepted, role.sourceAccepted)) return info.decidedThrough;
  const base = minSlot(info.last, isSameBallot ? log.last : role.adoptedLast);
  return base === info.last && !log.agrees(base, info.lastOrigin)
    ? info.decidedThrough
    : maxSlot(base, info.decidedThrough);
}

/**
 * A3, D3. Runs at the end of every step. Sends each peer the new entries, together with
 * `decidedThrough`. A separate `decide` is sent only if no entries follow within `decideTicks`,
 * because under load it would add one message per peer and entry. A peer whose callers are waiting
 * is told as soon as it has acknowledged the entries. Any earlier, the `decide` could overtake them
 * on another lane, and would have no effect.
 */
export function replicate(replica: ReplicaState, role: Leader): void {
  for (const peer of role.peers.values()) {
    if (peer.state !== "streaming" || peer.blocked) continue;
    if (canDefer(replica, role, peer)) {
      mark("accept-deferred");
      continue;
    }
    sendEntries(replica, role, peer);
    if (peer.sentDecided >= replica.decidedThrough) {
      peer.decideFrom = Number.POSITIVE_INFINITY;
    } else if (replica.now < peer.waitsUntil && peer.match >= replica.decidedThrough) {
      peer.decideFrom = replica.now;
    } else if (peer.decideFrom === Number.POSITIVE_INFINITY) {
      peer.decideFrom = replica.now + replica.options.decideTicks;
    }
    if (replica.now >= peer.decideFrom && peer.state === "streaming") {
      peer.sentDecided = replica.decidedThrough;
      peer.decideFrom = Number.POSITIVE_INFINITY;
      replica.send(peer.id, {
        type: "decide",
        ballot: role.ballot,
        decidedThrough: replica.decidedThrough,
      });
    }
  }
}

/** A7, D3. Sends entries and decisions to this peer without delay, for the next `heartbeatTicks`. */
export function onPeerWaiting({ role, now, options }: ReplicaState, id: NodeId): void {
  const peer = role.type === "leader" ? role.peers.get(id) : undefined;
  if (peer !== undefined) peer.waitsUntil = now + options.heartbeatTicks;
}

/**
 * A7. A peer that the quorum does not need gets one accept per tick, which saves both nodes a
 * message and the peer a flush for every entry. If a preferred voter stalls, another one overtakes
 * it after the next tick, and is preferred from then on.
 */
function canDefer(replica: ReplicaState, role: Leader, peer: Peer): boolean {
  const { now, log, options, voters, quorum } = replica;
  const unsent = log.last - peer.next + 1;
  if (now >= peer.batchesUntil || unsent <= 0 || unsent > DEFERRED_MAX.entries) return false;
  if (now < peer.waitsUntil || now >= peer.decideFrom || role.transfer !== undefined) return false;
  // Deferred entries must not be evicted from the cache.
  const bytesMax = Math.min(DEFERRED_MAX.bytes, options.cacheBytes / 2 - unsent * ENTRY_BYTES);
  if (log.bytesBetween(slot(peer.next - 1), log.last) > bytesMax) return false;
  let preferred = 0;
  for (const id of voters) {
    const other = role.peers.get(id);
    if (id === replica.node || (other !== undefined && isPreferred(other, peer, now))) preferred++;
  }
  return preferred >= quorum;
}

/** A peer whose callers are waiting wins a tie, because it gets every entry immediately anyway. */
function isPreferred(voter: Peer, to: Peer, now: number): boolean {
  if (voter.state !== "streaming" || voter.blocked || voter.suspect) return false;
  if (voter.match !== to.match) return voter.match > to.match;
  return now < voter.waitsUntil || voter.id < to.id;
}

function sendEntries(replica: ReplicaState, role: Leader, peer: Peer): void {
  const { log, options } = replica;
  // F3: a peer with the same options would refuse more than `maxUnpersistedBytes`.
  const windowBytes = Math.min(options.maxInflightBytes, options.maxUnpersistedBytes);
  while (peer.next <= log.last && replica.now >= peer.pausedUntil) {
    const window = peer.isResending ? 1 : options.maxInflightMessages;
    if (peer.inflight.length >= window || peer.inflightBytes >= windowBytes) return;
    const base = slot(peer.next - 1);
    const baseChain = log.chainAt(base);
    if (peer.next < log.cachedFrom || baseChain === undefined) {
      // The peer would otherwise fetch the entries that are still in flight.
      if (peer.inflight.length === 0) switchToCatchup(replica, role, peer);
      return;
    }
    // A peer that was busy may still be, so it gets a single entry until it acknowledges one.
    const entries = log.slice(base, log.last, peer.pausedUntil > 0 ? 0 : options.maxAcceptBytes);
    noteSent(peer, entries, replica.now);
    if (options.decideTicks > 0) peer.batchesUntil = replica.now + 1;
    peer.sentDecided = replica.decidedThrough;
    replica.send(peer.id, {
      type: "accept",
      ballot: role.ballot,
      base,
      baseChain,
      entries,
      decidedThrough: replica.decidedThrough,
    });
  }
}

/**
 * C1. The entries that the peer needs next are no longer in memory, or are too many for one sync.
 * Tells the peer to fetch them.
 */
function switchToCatchup(replica: ReplicaState, role: Leader, peer: Peer): void {
  mark("catchup-hint");
  peer.state = "catchup";
  clearInflight(peer);
  sendCatchupHint(replica, role, peer);
}

export function sendCatchupHint(
  replica: ReplicaState,
  role: Leader,
  peer: Peer,
  decidedThrough = replica.decidedThrough,
): void {
  peer.hinted = decidedThrough;
  peer.progressAt = replica.now;
  replica.send(peer.id, { type: "catchup-hint", ballot: role.ballot, decidedThrough });
}

function noteSent(peer: Peer, entries: readonly Entry[], tick: number): void {
  if (peer.inflight.length === 0) peer.progressAt = tick; // start the retransmission timer
  let bytes = 0;
  for (const entry of entries) bytes += entry.record.length;
  const through = slot(peer.next + entries.length - 1);
  peer.inflight.push({ through, bytes });
  peer.inflightBytes += bytes;
  peer.next = slot(through + 1);
  const last = entries.at(-1);
  peer.lastSent = last === undefined ? undefined : pointOf(last);
}

/** A5. The peer's disk has this leader's log up to and including `through`. */
export function noteAcknowledged(replica: ReplicaState, peer: Peer, through: Slot): void {
  if (through < peer.match || peer.state === "unpromised") return;
  // The peer is still too far behind to be served from memory.
  if (peer.state === "catchup" && !canSendFromMemory(replica, through)) return;
  if (through > peer.match || peer.state !== "streaming") {
    peer.progressAt = replica.now;
    peer.isResending = false;
    peer.pausedUntil = 0;
  }
  peer.match = through;
  if (peer.state === "catchup") peer.next = slot(through + 1);
  // This may acknowledge the log as it was before the sync, which is then still in flight.
  peer.state = "streaming";
  peer.next = maxSlot(peer.next, slot(through + 1));
  let done = 0;
  for (const message of peer.inflight) {
    if (message.through > through) break;
    peer.inflightBytes -= message.bytes;
    done += 1;
  }
  if (done > 0) peer.inflight.splice(0, done);
}

/**
 * A6. Sends one message at a time until one is acknowledged; then the full window is used again.
 */
export function resendAfter(replica: ReplicaState, peer: Peer, match: Slot): void {
  clearInflight(peer);
  peer.next = slot(Math.min(maxSlot(peer.match, match), replica.log.last) + 1);
  peer.isResending = true;
  peer.progressAt = replica.now;
}

/**
 * A0, A6. Runs every round. Requests missing promises, and probes for messages that were not
 * acknowledged in time.
 */
export function retransmit(replica: ReplicaState, role: Leader): void {
  for (const peer of role.peers.values()) {
    const reply = replica.election.replies.get(peer.id);
    const isBelow =
      reply !== undefined &&
      reply.round >= peer.promiseShownFrom &&
      compareBallots(reply.promised, role.ballot) < 0;
    if (peer.state === "unpromised" || isBelow) {
      askForPromise(replica, role, peer.id);
      continue;
    }
    if (replica.now - peer.progressAt < replica.options.retransmitTicks) continue;
    // F7: a stalled lane has lost its messages. A probe could end the stall by getting through on a
    // path that drops only large packets. Facts take another lane, which may still work.
    const isStalled = replica.election.laneStalledSince.has(peer.id);
    const isBehind = reply !== undefined && reply.decidedThrough < replica.decidedThrough;
    if (isStalled && isBehind && peer.inflight.length > 0) sendCatchupHint(replica, role, peer);
    if (!isStalled && peer.inflight.length > 0 && peer.lastSent !== undefined) {
      sendProbe(replica, role, peer, peer.lastSent);
    } else if (peer.state === "catchup") {
      // A later slot would start another fetch if this hint crossed the peer's sync-request.
      sendCatchupHint(replica, role, peer, peer.hinted);
    } else if (peer.state === "streaming") {
      if (peer.inflight.length > 0) resendAfter(replica, peer, peer.match);
    } else if (peer.info !== undefined && !syncPeer(replica, role, peer, peer.info)) {
      return;
    }
  }
}

/**
 * A6. Sends a sync or an accept without entries that continues the messages in flight. It follows
 * them on their lane, so the peer finds a gap only if one of them was lost.
 */
function sendProbe(replica: ReplicaState, role: Leader, peer: Peer, after: LogPoint): void {
  const { decidedThrough } = replica;
  // A late reply to a probe from before the last resend would be taken for the reply to this one.
  if (!peer.wasProbed && replica.now - peer.progressAt < extendForLinks(replica, 0)) return;
  peer.progressAt = replica.now;
  if (peer.blocked) return;
  peer.wasProbed = true;
  const probe = { ballot: role.ballot, base: after.slot, entries: [], decidedThrough };
  replica.send(
    peer.id,
    peer.state === "syncing"
      ? { type: "sync", ...probe, baseOrigin: after.origin, floor: role.floor }
      : { type: "accept", ...probe, baseChain: after.chain },
  );
}

function clearInflight(peer: Peer): void {
  peer.lastSent = undefined;
  peer.wasProbed = false;
  peer.syncThrough = slot(0);
  peer.inflight = [];
  peer.inflightBytes = 0;
}
