/**
 * One node's Paxos as a pure function: `step(inputs, nowMs) -> effects`. It awaits nothing, reads
 * no clock and touches no disk, so the start state and the list of inputs determine a run. This
 * file passes each input to the function that handles it, in the other files of this folder.
 * `flush.ts` ends a step.
 */
import { minSlot, type NodeId, type Slot } from "../../lib/base/ids.ts";
import { unreachable } from "../../lib/base/invariant.ts";
import type { Prng } from "../../lib/base/prng.ts";
import { onAccept, onDecide, onPrepare, onSync } from "./acceptor.ts";
import { onOwnPromiseDurable, onPromise, onRecoveryFetched, onReject } from "./candidate.ts";
import { onCatchupHint, onFactsFetched, onFetch } from "./catchup.ts";
import {
  onCampaign,
  onConnectionLost,
  onDiskRoom,
  onLaneStalled,
  onPeerAbsent,
  onTick,
} from "./election.ts";
import { flush, haltedEffects } from "./flush.ts";
import { noteReply, onHeartbeat, sendHeartbeats } from "./heartbeat.ts";
import {
  endProbation,
  identifySender,
  type MessageInput,
  noteClaims,
  wasRolledBack,
} from "./identity.ts";
import {
  onAccepted,
  onLatePromise,
  onLeaderRejected,
  onNack,
  onPropose,
  onSyncRequest,
} from "./leader.ts";
import { noteMessageFrom } from "./leader-loss.ts";
import { mark } from "./marks.ts";
import { onConfigure } from "./membership.ts";
import type { Ballot } from "./model/ballot.ts";
import type { Effects, Input, OriginRun, Recovered } from "./model/effects.ts";
import type { Entry } from "./model/entry.ts";
import type { Image } from "./model/image.ts";
import type { AcceptedMessage, HeartbeatReplyMessage, ProtocolMessage } from "./model/messages.ts";
import type { CoreOptions } from "./model/options.ts";
import { beginPause, onResume } from "./pause.ts";
import {
  onConfirm,
  onRead,
  onReadEcho,
  onReadReply,
  onReadRequest,
  waitingReads,
} from "./reads.ts";
import { onPeerWaiting } from "./replication.ts";
import { knownLeaderBallot } from "./roles.ts";
import { onSnapshotFailed, onSnapshotLost, onSnapshotMade, onSnapshotPulled } from "./snapshots.ts";
import { ReplicaState } from "./state.ts";
import { onTimeoutNow, onTransfer, onTransferRefused } from "./transfer.ts";
import { onSnapshotProtects } from "./withholding.ts";

/** A read-only view of a replica, for tests and status reports. */
export interface ReplicaView {
  readonly node: NodeId;
  readonly storageId: string;
  readonly boot: number;
  readonly role: "follower" | "candidate" | "leader" | "fenced";
  /** The ballot that this node leads or campaigns with, or that of the leader it follows. */
  readonly ballot: Ballot | undefined;
  /**
   * On a leader, the slot of its `start` entry. Undefined while a configuration from an earlier
   * leader is undecided.
   */
  readonly reignSlot: Slot | undefined;
  /** On a leader, the value of `Leader.floor`. */
  readonly floor: Slot | undefined;
  readonly happy: boolean;
  /** The image in memory, which may be ahead of the disk. */
  readonly image: Image;
  /** The image that the disk has acknowledged. */
  readonly durable: Image;
  readonly runs: readonly OriginRun[];
  /** The sizes of everything that can grow. `CoreOptions` has a limit for each. */
  readonly sizes: {
    readonly cachedEntries: number;
    readonly cachedBytes: number;
    readonly openProposals: number;
    readonly waitingReads: number;
    readonly uncommittedEntries: number;
    readonly uncommittedBytes: number;
    readonly unpersistedBytes: number;
    /** The largest number in flight to any one peer. */
    readonly inflightMessages: number;
    readonly inflightBytes: number;
    readonly stagedEntries: number;
  };
}

/** A replica: the state of one node in the protocol, changed only by `step`. */
export class PaxosReplica {
  readonly #replica: ReplicaState;

  constructor(recovered: Recovered, options: CoreOptions, random: Prng) {
    this.#replica = new ReplicaState(recovered, options, random);
  }

  /**
   * Runs the rules on `inputs`, in order. Deterministic.
   *
   * @param nowMs monotonic milliseconds, never decreasing.
   * @throws InvariantViolation for a bug, or for damage that looks like one. The node must stop
   * then, as it must for the effect `fence`.
   */
  step(inputs: readonly Input[], nowMs: number): Effects {
    const replica = this.#replica;
    replica.nowMs = Math.max(replica.nowMs, nowMs);
    // Entries are evicted only at the start of the next step. So the runtime can apply entries from
    // memory right after the step that decided them; later it reads them from the disk.
    replica.log.evict(
      minSlot(replica.storedThrough, replica.decidedThrough),
      replica.options.cacheBytes,
    );
    for (const input of inputs) {
      if (replica.halted !== undefined) break;
      onInput(replica, input);
    }
    if (replica.halted === undefined) onOwnPromiseDurable(replica);
    return replica.halted === undefined ? flush(replica) : haltedEffects(replica, replica.halted);
  }

  /** Returns an entry if it is in memory, as all undecided and recently decided entries are. */
  cachedEntry(at: Slot): Entry | undefined {
    return this.#replica.log.entryAt(at);
  }

  /** This node's leadership; undefined if it does not lead. */
  get leading(): { readonly ballot: Ballot; readonly startSlot: Slot | undefined } | undefined {
    const { role } = this.#replica;
    return role.type === "leader" ? role : undefined;
  }

  /** The ballot of the newest known leader other than this node. */
  get knownLeaderBallot(): Ballot | undefined {
    return knownLeaderBallot(this.#replica);
  }

  get decidedThrough(): Slot {
    return this.#replica.decidedThrough;
  }

  /** The complete state, for comparisons and checkpoints. It must not be modified. */
  get state(): ReplicaState {
    return this.#replica;
  }

  inspect(): ReplicaView {
    const replica = this.#replica;
    const { role, log } = replica;
    const leader = role.type === "leader" ? role : undefined;
    const peers = [...(leader?.peers.values() ?? [])];
    return {
      node: replica.node,
      storageId: replica.storageId,
      boot: replica.boot,
      role: replica.halted === undefined ? role.type : "fenced",
      ballot: role.type === "follower" ? role.leader : role.ballot,
      reignSlot: leader?.startSlot,
      floor: leader?.floor,
      happy: replica.election.happy,
      image: replica.image(),
      durable: replica.images.durable,
      runs: log.runs,
      sizes: {
        cachedEntries: log.cachedEntries,
        cachedBytes: log.cachedBytes,
        openProposals: replica.openProposals,
        waitingReads: waitingReads(replica),
        uncommittedEntries: log.last - replica.decidedThrough,
        uncommittedBytes: leader?.undecidedBytes ?? 0,
        unpersistedBytes: replica.unpersistedBytes,
        inflightMessages: Math.max(0, ...peers.map(({ inflight }) => inflight.length)),
        inflightBytes: Math.max(0, ...peers.map(({ inflightBytes }) => inflightBytes)),
        stagedEntries: role.type === "candidate" ? (role.recovery?.staged.length ?? 0) : 0,
      },
    };
  }
}

function onInput(replica: ReplicaState, input: Input): void {
  switch (input.type) {
    case "tick":
      return onTick(replica);
    case "message":
      return onMessage(replica, input);
    case "persisted":
      return replica.images.acknowledge(input.seq, replica.now);
    case "persist-failed":
      // Memory is ahead of the disk by an unknown amount.
      return replica.halt(`a write to the log failed: ${input.reason}`);
    case "propose":
      return onPropose(replica, input);
    case "read":
      return onRead(replica, input.id);
    case "confirm":
      return onConfirm(replica, input);
    case "pause":
      if (beginPause(replica, input)) sendHeartbeats(replica, replica.others);
      return onConfirm(replica, input);
    case "resume":
      return onResume(replica, input);
    case "peer-absent":
      return onPeerAbsent(replica, input.peer);
    case "applied":
      replica.appliedThrough = input.through;
      return;
    case "connection-lost":
      return onConnectionLost(replica, input.peer, input.boot);
    case "campaign":
      return onCampaign(replica);
    case "transfer":
      return onTransfer(replica, input);
    case "configure":
      return onConfigure(replica, input);
    case "send-blocked": {
      const peer = replica.role.type === "leader" ? replica.role.peers.get(input.peer) : undefined;
      if (peer !== undefined) peer.blocked = input.blocked;
      return;
    }
    case "peer-waiting":
      return onPeerWaiting(replica, input.peer);
    case "lane-stalled":
      return onLaneStalled(replica, input.peer, input.stalled);
    case "disk-room":
      return onDiskRoom(replica, input.room);
    case "snapshot-made":
      return onSnapshotMade(replica, input.meta);
    case "snapshot-pulled":
      return onSnapshotPulled(replica, input.meta);
    case "snapshot-failed":
      return onSnapshotFailed(replica, input);
    case "snapshot-lost":
      return onSnapshotLost(replica, input);
    case "snapshot-protects":
      return onSnapshotProtects(replica, input.through);
    case "snapshot-served":
      replica.snapshots.servedFrom = input.from;
      return;
    default:
      return unreachable(input);
  }
}

function onMessage(replica: ReplicaState, input: MessageInput): void {
  const sender = identifySender(replica, input);
  if (sender === undefined) return;
  if (sender === "member") learnRound(replica, input.message);
  dispatch(replica, input);
  noteMessageFrom(replica, input.from);
}

/**
 * E4. Records the highest round in use, so that this node's next ballot exceeds it. This does not
 * raise the node's promise, because nodes would then push each other's ballots up indefinitely.
 */
function learnRound({ election }: ReplicaState, message: ProtocolMessage): void {
  const sentUnder = "ballot" in message ? message.ballot : undefined;
  const ballot = "promised" in message ? message.promised : sentUnder;
  if (ballot !== undefined && ballot.round > election.highestBallotRound) {
    election.highestBallotRound = ballot.round;
  }
}

function dispatch(replica: ReplicaState, { from, storageId, boot, message }: MessageInput): void {
  const { role } = replica;
  switch (message.type) {
    case "heartbeat":
    case "pause":
      return onHeartbeat(replica, from, message);
    case "heartbeat-reply":
      return onHeartbeatReply(replica, from, message);
    case "prepare":
      return onPrepare(replica, from, message);
    case "sync":
      return onSync(replica, from, message);
    case "accept":
      return onAccept(replica, from, message);
    case "decide":
      return onDecide(replica, from, message);
    case "catchup-hint":
      return onCatchupHint(replica, from, message);
    case "fetch-request":
      return onFetch(replica, from, message);
    case "read-request":
      onPeerWaiting(replica, from);
      return onReadRequest(replica, from, message);
    case "read-reply":
      return onReadReply(replica, from, message);
    case "timeout-now":
      return onTimeoutNow(replica, from, message);
    case "transfer-refused":
      if (role.type === "leader") return onTransferRefused(replica, role, from, message);
      return replica.drop(from, message.type, "wrong-role");
    case "promise":
      noteClaims(replica, from, {
        promised: message.ballot,
        accepted: message.accepted,
        cut: message.cut,
        last: message.last,
      });
      if (role.type === "candidate") {
        return onPromise(replica, role, from, message, { storageId, boot });
      }
      if (role.type === "leader") return onLatePromise(replica, role, from, message, boot);
      return replica.drop(from, message.type, "wrong-role");
    case "accepted":
      noteAccepted(replica, from, message);
      if (role.type === "leader") return onAccepted(replica, role, from, message);
      return replica.drop(from, message.type, "wrong-role");
    case "sync-request":
      noteClaims(replica, from, {
        promised: message.ballot,
        accepted: message.accepted,
        cut: message.cut,
        last: message.last,
      });
      if (role.type === "leader") return onSyncRequest(replica, role, from, message, boot);
      return replica.drop(from, message.type, "wrong-role");
    case "nack":
      if (role.type === "leader") return onNack(replica, role, from, message);
      return replica.drop(from, message.type, "wrong-role");
    case "reject":
      if (role.type === "candidate") return onReject(replica, role, from, message);
      if (role.type === "leader") return onLeaderRejected(replica, role, from, message);
      return replica.drop(from, message.type, "wrong-role");
    case "fetch-reply":
      if (role.type === "candidate") return onRecoveryFetched(replica, role, from, message);
      if (role.type === "follower") return onFactsFetched(replica, role, from, message);
      // P7: a leader accepts no decided entries from other nodes.
      return replica.drop(from, message.type, "wrong-role");
    default:
      return unreachable(message);
  }
}

/**
 * I3. Records every acknowledgement that a leader counts, so that it can be reported back to a
 * follower whose disk has lost the entries.
 */
function noteAccepted(
  replica: ReplicaState,
  from: NodeId,
  { ballot, through, cut }: Pick<AcceptedMessage, "ballot" | "through" | "cut">,
): void {
  noteClaims(replica, from, { promised: ballot, accepted: ballot, cut, last: through });
}

/**
 * E1, E2, A5, R3, I3, I4. One reply shows that the link works, what the peer has stored, which
 * reads it confirms, and what this node has claimed to it about its own disk.
 */
function onHeartbeatReply(replica: ReplicaState, from: NodeId, m: HeartbeatReplyMessage): void {
  if (m.seen !== undefined && wasRolledBack(replica, m.seen)) {
    mark("reversion-fence");
    return replica.halt(
      `node ${from} has seen votes from this disk that it no longer holds: the disk was rolled back`,
    );
  }
  if (noteReply(replica, from, m)) endProbation(replica, from);
  else replica.drop(from, m.type, "old-round");
  // The `accepted` message may have been lost.
  if (m.accepted !== undefined) noteAccepted(replica, from, m.accepted);
  const { role } = replica;
  if (role.type !== "leader") return;
  if (m.accepted !== undefined) onAccepted(replica, role, from, m.accepted);
  onReadEcho(replica, role, from, m);
}
