/**
 * Announced pauses (E7): a leader whose event loop is about to block asks its followers to wait for
 * it. The announcement replaces the leader's heartbeats, so it is repeated in every round, the
 * replies confirm it, and any later ordinary heartbeat ends it. It affects only timing.
 */
import type { NodeId } from "../../lib/base/ids.ts";
import { mark } from "./marks.ts";
import { compareBallots, sameBallot } from "./model/ballot.ts";
import type { Input, RequestNumber } from "./model/effects.ts";
import type { HeartbeatMessage, PauseMessage } from "./model/messages.ts";
import type { Leader, LeaderPause } from "./role-state.ts";
import type { ReplicaState } from "./state.ts";

/** The longest pause, in milliseconds. */
const PAUSE_MS_MAX = 3_600_000;

/** @returns whether this node leads under `epoch`, and must now send heartbeats to all members. */
export function beginPause(
  replica: ReplicaState,
  { id, epoch, ms }: Extract<Input, { type: "pause" }>,
): boolean {
  const { role } = replica;
  if (role.type !== "leader" || role.epoch !== epoch) return false;
  role.pauses.push({ id, until: tickAfter(replica, ms), isConfirmed: false, end: undefined });
  return true;
}

/** Records that a quorum has confirmed the request `id`, which need not be a pause. */
export function confirmPause({ pauses }: Leader, id: RequestNumber): void {
  for (const pause of pauses) if (pause.id === id) pause.isConfirmed = true;
}

/** Only a confirmed pause counts, or a leader without a quorum could announce one after another. */
export function isPaused({ pauses }: Leader): boolean {
  return pauses.some(({ isConfirmed }) => isConfirmed);
}

/** Shortens a pause to the time that the followers may need to apply its entries. */
export function onResume(
  replica: ReplicaState,
  { id, ms }: Extract<Input, { type: "resume" }>,
): void {
  const { role, election } = replica;
  const pause = role.type === "leader" ? role.pauses.find((each) => each.id === id) : undefined;
  if (pause === undefined) return;
  pause.until = Math.min(pause.until, tickAfter(replica, ms));
  pause.end = { through: replica.decidedThrough, round: election.heartbeatRound };
  election.nextRoundAt = replica.now; // only a later round shortens a follower's wait
}

/** Runs every round, and removes the pauses that are over. */
export function supervisePauses(replica: ReplicaState, role: Leader): void {
  role.pauses = role.pauses.filter((pause) => !isOver(replica, pause));
}

/**
 * A node applies an entry when it learns of the decision, and reports the decision only once that
 * is stored. A voter that reports it is therefore no longer blocked by the entry.
 */
function isOver(replica: ReplicaState, { until, end }: LeaderPause): boolean {
  if (replica.now >= until) return true;
  if (end === undefined) return false;
  const running = replica.voters.filter((id) => {
    if (id === replica.node) return true;
    const reply = replica.election.replies.get(id);
    return reply !== undefined && reply.round > end.round && reply.decidedThrough >= end.through;
  });
  return running.length >= replica.quorum;
}

/** The time to announce, or 0. Pauses add up, because one may block directly after another. */
export function announcedMs({ role, now, options }: ReplicaState): number {
  if (role.type !== "leader") return 0;
  let ticks = 0;
  for (const { until } of role.pauses) ticks += Math.max(0, until - now);
  return Math.min(PAUSE_MS_MAX, ticks * options.tickMs);
}

/** Begins, renews or ends a follower's wait. Heartbeats of earlier rounds are ignored. */
export function notePause(
  replica: ReplicaState,
  from: NodeId,
  m: HeartbeatMessage | PauseMessage,
): void {
  const { role, promised } = replica;
  if (role.type !== "follower") return;
  const known = role.pause;
  if (known === undefined && m.type === "heartbeat") return;
  if (m.ballot !== undefined && compareBallots(m.ballot, promised) > 0) {
    role.pause = undefined;
  } else if (from === promised.node && m.round >= (known?.round ?? 0)) {
    const isAnnounced = m.type === "pause" && sameBallot(m.ballot, promised);
    const until = Math.max(
      isAnnounced ? tickAfter(replica, m.ms) : 0,
      m.round === known?.round ? known.until : 0, // the order within a round is not known
    );
    role.pause = { boot: known?.boot ?? replica.boots.get(from), round: m.round, until };
    if (!isAnnounced) return;
    mark("pause-announced");
    replica.election.happy = !role.distrustsLeader;
  }
}

/** Whether `peer` is this node's leader, and its current process has announced a pause. */
export function awaitsPauseOf({ role, promised, now, boots }: ReplicaState, peer: NodeId): boolean {
  const pause = role.type === "follower" && peer === promised.node ? role.pause : undefined;
  return pause !== undefined && now < pause.until && pause.boot === boots.get(peer);
}

/** Runs in every round in which this node waits for a paused leader that does not reply. */
export function noteLeaderBlocked(replica: ReplicaState): void {
  const { election, now, nowMs, options } = replica;
  const { stalled, leaderBlock: last } = election;
  const isSame = last !== undefined && now - last.tick <= options.heartbeatTicks;
  election.leaderBlock = { fromMs: isSame ? last.fromMs : nowMs, untilMs: nowMs, tick: now };
  if (stalled === undefined) return;
  // E3: the round does not count as time without progress, but the earlier rounds still do.
  election.stalled = { ...stalled, since: Math.min(now, stalled.since + options.heartbeatTicks) };
}

function tickAfter({ now, options }: ReplicaState, ms: number): number {
  return ms > 0 ? now + Math.ceil(Math.min(ms, PAUSE_MS_MAX) / options.tickMs) : now;
}
