/** The state that a follower, a candidate and a leader keep while they have that role. */
import type { Epoch } from "../../lib/base/epoch.ts";
import { type NodeId, type Slot, slot } from "../../lib/base/ids.ts";
import type { Ballot } from "./model/ballot.ts";
import type { Configuration } from "./model/configuration.ts";
import type { Input, RequestNumber } from "./model/effects.ts";
import type { Entry } from "./model/entry.ts";
import type { LogState, PrepareMessage, RequestId } from "./model/messages.ts";
import type { LogPoint } from "./model/snapshot.ts";

/**
 * `leader` is the ballot of the leader that this node follows, once a message from it has arrived.
 * If `synced`, this log equals the leader's up to and including `match`.
 */
export interface Follower {
  readonly type: "follower";
  leader: Ballot | undefined;
  synced: boolean;
  match: Slot;
  /** A leader has reported that the log is decided at least through this slot. */
  hintDecided: Slot;
  /**
   * Set from a `catchup-hint` until the sync-request that follows the fetch. This node fetches the
   * entries through this slot, and leaves later ones to the leader, so that none is sent twice.
   */
  fetchThrough: Slot | undefined;
  /**
   * A message about this disk that is deferred until the disk holds everything in memory (rules W2
   * and I3). `fromDecided` means that the sync must begin at the last decided entry, because the
   * previous sync began at an entry that this log does not have.
   */
  owed:
    | { readonly type: "promise"; readonly prepare: PrepareMessage; readonly isFirst: boolean }
    | { readonly type: "sync-request"; readonly fromDecided: boolean }
    | undefined;
  /** The earliest tick for the next sync-request. */
  syncRequestAt: number;
  /** The last slot that was acknowledged to this leader. */
  ackedThrough: Slot;
  /**
   * Whether to acknowledge even without progress. It is set after a sync, and when the leader
   * resends entries, because the last acknowledgement may have been lost.
   */
  ackDue: boolean;
  /**
   * The tick until which this node waits for its leader, according to the newest heartbeat round of
   * that process. Undefined until the leader announces a pause (rule E7).
   */
  pause:
    | { readonly boot: number | undefined; readonly round: number; readonly until: number }
    | undefined;
  /** The tick since which too many voters have been unhappy for a pause to have a quorum (E7). */
  outvoted: { readonly decidedThrough: Slot; readonly since: number } | undefined;
  /** Whether this node stays unhappy whatever its leader reports or announces (rules E3, E7). */
  distrustsLeader: boolean;
}

export function newFollower(): Follower {
  return {
    type: "follower",
    leader: undefined,
    synced: false,
    match: slot(0),
    hintDecided: slot(0),
    fetchThrough: undefined,
    owed: undefined,
    syncRequestAt: 0,
    ackedThrough: slot(0),
    ackDue: false,
    pause: undefined,
    outvoted: undefined,
    distrustsLeader: false,
  };
}

export interface PromiseInfo extends LogState {
  readonly storageId: string;
  readonly boot: number;
  readonly configuration: Configuration;
  readonly compactedThrough: Slot;
  readonly tail?: { readonly after: Slot; readonly entries: readonly Entry[] } | undefined;
}

export interface Candidate {
  readonly type: "candidate";
  readonly ballot: Ballot;
  /**
   * In `self`, the candidate waits until its own promise is durable. In `preparing`, it has sent
   * prepares and collects promises. In `recovering`, it fetches the log that it will adopt.
   */
  phase: "self" | "preparing" | "recovering";
  readonly promises: Map<NodeId, PromiseInfo>;
  readonly refusals: Set<NodeId>;
  /** The tick after which the campaign ends. It is postponed by each sign of progress. */
  deadline: number;
  recovery: Recovery | undefined;
  /** Set if the leader with this ballot requested the campaign (rule T2). */
  readonly transferFrom: Ballot | undefined;
}

/** The state of a candidate that has completed phase 1 and is adopting the log of `source`. */
export interface Recovery {
  readonly source: NodeId;
  readonly sourceLog: LogState;
  /**
   * The promise with the highest `decidedThrough`. The source's log is adopted only if it has that
   * same entry.
   */
  readonly mostDecided: LogState;
  /**
   * This log equals the source's up to and including this slot. While nothing has arrived, this is
   * an assumption, which the source checks.
   */
  agreedThrough: Slot;
  /** The source's later entries, which are held separately until the log is adopted. */
  readonly staged: Entry[];
  fetching: Fetch | undefined;
}

/** A pending `fetch-request`. */
export interface Fetch {
  readonly id: RequestId;
  readonly from: NodeId;
  readonly kind: "facts" | "tail" | "snapshot";
  readonly after: Slot;
  readonly sentAt: number;
  /** The tick of the latest probe, or `sentAt` if there was none. */
  probedAt: number;
}

/**
 * The replication state of a peer:
 * - `unpromised`: it has not promised this ballot yet.
 * - `catchup`: it is too far behind, and is pulling decided entries.
 * - `syncing`: a sync is in flight.
 * - `streaming`: it receives accepts.
 */
export type PeerState = "unpromised" | "catchup" | "syncing" | "streaming";

export interface Peer {
  readonly id: NodeId;
  state: PeerState;
  /** The peer's durable log equals this leader's up to and including this slot. */
  match: Slot;
  /** The next slot to send. */
  next: Slot;
  /** The peer's latest description of its log, which determines the base of a sync. */
  info: LogState | undefined;
  /** The boot number of the process that last promised or requested a sync. */
  boot: number;
  /** The last slot and the size of each unacknowledged message, in order. */
  inflight: { readonly through: Slot; readonly bytes: number }[];
  inflightBytes: number;
  /** The last slot of the latest sync, or 0 once the messages in flight have been given up. */
  syncThrough: Slot;
  /** After a resend, one message at a time is sent until one is acknowledged. */
  isResending: boolean;
  /** The last entry in flight, which a probe continues. It may no longer be in memory (rule A6). */
  lastSent: LogPoint | undefined;
  /** Whether a probe has been sent since the latest sync or resend. */
  wasProbed: boolean;
  /** The slot of the latest `catchup-hint`. */
  hinted: Slot;
  /** The transport's buffer towards this peer is full. */
  blocked: boolean;
  /** Nothing is sent before this tick, because the peer was busy. Progress resets it to 0. */
  pausedUntil: number;
  /**
   * The tick from which `retransmitTicks` is measured: the last new acknowledgement, probe or
   * resend, or the first message sent while none was in flight.
   */
  progressAt: number;
  /** The highest `decidedThrough` that the peer was sent. */
  sentDecided: Slot;
  /**
   * The tick at which a `decide` is due, if no accept has carried the decision by then (rule D3).
   */
  decideFrom: number;
  /** Before this tick, callers on the peer are assumed to wait for decisions (rule D3). */
  waitsUntil: number;
  /** Before this tick, entries are deferred unless the quorum needs this peer (rule A7). */
  batchesUntil: number;
  /**
   * Whether the peer's disk has lost acknowledged entries. If so, it is not counted under this
   * ballot (rule I3).
   */
  suspect: boolean;
  /** The newest batch of reads that the peer has confirmed. */
  readAck: number;
  /** The last tick at which a batch of reads had waited too long for this peer, or 0 if never. */
  readLateAt: number;
  /**
   * The first heartbeat round whose reply shows the peer's promise. The peer may have replied to
   * earlier rounds before it promised.
   */
  promiseShownFrom: number;
}

export interface Leader {
  readonly type: "leader";
  readonly ballot: Ballot;
  readonly epoch: Epoch;
  /**
   * The last slot of the log when this leadership began. It includes the `start` entry, unless an
   * undecided configuration delayed that entry.
   */
  readonly floor: Slot;
  /** The last slot of the adopted log, before the `start` entry. */
  readonly adoptedLast: Slot;
  /** The accepted ballot of the log that was adopted. */
  readonly sourceAccepted: Ballot;
  /**
   * The slot of this leader's `start` entry. Undefined while a configuration from an earlier leader
   * is undecided.
   */
  startSlot: Slot | undefined;
  /** Proposals that wait until a configuration is decided (rule M3), and their size. */
  readonly held: Extract<Input, { readonly type: "propose" }>[];
  heldBytes: number;
  /** The membership change that this process has proposed, until it is complete (rule M6). */
  change: { readonly id: RequestNumber; readonly slot: Slot } | undefined;
  readonly peers: Map<NodeId, Peer>;
  /** The size of the undecided entries, in bytes. */
  undecidedBytes: number;
  /**
   * When this leader was last connected to a quorum that has promised no higher ballot, in ticks
   * and in monotonic ms (rule Q0).
   */
  lastQuorumTick: number;
  lastQuorumMs: number;
  /** The last tick at which a decision was made or came closer, or none was pending (rule Q4). */
  lastDecidedTick: number;
  /** The tick since which a connected member has had a promise above this ballot (rule Q3). */
  stuckSince: number | undefined;
  /**
   * The earliest tick at which this leader, if its disk is low, steps down for a voter with room
   * (rule F6).
   */
  givesWayFrom: number;
  readonly reads: LeaderReads;
  /**
   * The ballot of the previous leader, if it transferred leadership. Nodes that still follow it may
   * promise immediately (rule T2).
   */
  readonly transferFrom: Ballot | undefined;
  /** The leadership transfer in progress, during which proposals are refused. */
  transfer: Transfer | undefined;
  /** The announced pauses that are not over (rule E7). */
  pauses: LeaderPause[];
}

export interface LeaderPause {
  readonly id: RequestNumber;
  /** The tick at which the pause expires. */
  until: number;
  /** Whether a quorum has replied to the announcement. Until then, it suspends no rule. */
  isConfirmed: boolean;
  /** The last decided slot and the heartbeat round at the time of `resume`. */
  end: { readonly through: Slot; readonly round: number } | undefined;
}

export interface Transfer {
  readonly id: RequestNumber;
  /** The only acceptable successor; undefined accepts any voter. */
  readonly to: NodeId | undefined;
  /** Voters that refused, or did not take over in time. */
  readonly passedOver: Set<NodeId>;
  /** The tick at which the current attempt times out. */
  until: number;
  /** The follower asked to campaign; undefined until one has the whole log. */
  asked: { readonly node: NodeId; readonly request: RequestId } | undefined;
}

/**
 * A request that waits for a quorum: a read or a confirmation of this process, or a read that a
 * follower forwarded.
 */
export type ReadTicket =
  | { readonly type: "read"; readonly id: RequestNumber; readonly askedAt: number }
  | { readonly type: "confirm"; readonly id: RequestNumber; readonly askedAt: number }
  | {
      readonly type: "remote";
      readonly to: NodeId;
      readonly id: RequestId;
      readonly askedAt: number;
    };

export interface LeaderReads {
  /** The newest closed batch; 0 if there was none. */
  seq: number;
  /** The open batch: its heartbeat has not been sent, so requests may still join. */
  open: ReadTicket[];
  /** Closed batches that wait for a quorum, in order of `seq`. */
  readonly batches: {
    readonly seq: number;
    readonly through: Slot;
    readonly tickets: readonly ReadTicket[];
    /** The tick at which the batch's heartbeat was sent. */
    readonly sentAt: number;
  }[];
  /**
   * The batch that was newest when a late batch last caused heartbeats to all voters. Batches up to
   * this one do not trigger that again.
   */
  askedAll: number;
  /** Until this tick, the heartbeats of new batches go to all voters. */
  asksAllUntil: number;
}
