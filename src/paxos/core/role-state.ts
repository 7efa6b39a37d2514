/** What a follower, a candidate and a leader remember for as long as they have that role. */
import type { Epoch } from "../../base/epoch.ts";
import { type NodeId, type Slot, slot } from "../../base/ids.ts";
import type { Ballot } from "./model/ballot.ts";
import type { Configuration } from "./model/configuration.ts";
import type { Input, RequestNumber } from "./model/effects.ts";
import type { Entry } from "./model/entry.ts";
import type { LogState, PrepareMessage, RequestId } from "./model/messages.ts";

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
   * A message about this disk that waits until the disk holds everything in memory (rules W2 and
   * I3). `fromDecided`: the sync must begin at the last decided entry, because the last one began
   * at an entry that this log does not have.
   */
  owed:
    | { readonly type: "promise"; readonly prepare: PrepareMessage }
    | { readonly type: "sync-request"; readonly fromDecided: boolean }
    | undefined;
  /** The earliest tick for the next sync-request. */
  syncRequestAt: number;
  /** The last slot that was acknowledged to this leader. */
  ackedThrough: Slot;
  /**
   * Acknowledge even if that says nothing new: after a sync, and when the leader repeats entries,
   * because the last acknowledgement may have been lost.
   */
  ackDue: boolean;
}

export function newFollower(): Follower {
  return {
    type: "follower",
    leader: undefined,
    synced: false,
    match: slot(0),
    hintDecided: slot(0),
    owed: undefined,
    syncRequestAt: 0,
    ackedThrough: slot(0),
    ackDue: false,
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
   * `self`: waits until its own promise is durable. `preparing`: has sent prepares, and collects
   * promises. `recovering`: fetches the log that it will adopt.
   */
  phase: "self" | "preparing" | "recovering";
  readonly promises: Map<NodeId, PromiseInfo>;
  readonly refusals: Set<NodeId>;
  /** Tick after which the campaign ends. It moves while the log to adopt arrives. */
  deadline: number;
  recovery: Recovery | undefined;
  /** Set if the leader of this ballot asked for the campaign (rule T2). */
  readonly transferFrom: Ballot | undefined;
}

/** Phase 1 is complete: this candidate adopts the log of `source`. */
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
  /** The source's entries after that, kept apart until the log is adopted. */
  readonly staged: Entry[];
  fetching: Fetch | undefined;
}

/** A fetch-request that waits for its reply. */
export interface Fetch {
  readonly id: RequestId;
  readonly from: NodeId;
  readonly kind: "facts" | "tail" | "snapshot";
  readonly after: Slot;
  readonly sentAt: number;
}

/**
 * `unpromised`: must promise first. `catchup`: too far behind, pulls decided entries. `syncing`: a
 * sync is in flight. `streaming`: receives accepts.
 */
export type PeerState = "unpromised" | "catchup" | "syncing" | "streaming";

export interface Peer {
  readonly id: NodeId;
  state: PeerState;
  /** The peer's durable log equals this leader's up to and including this slot. */
  match: Slot;
  /** The next slot to send. */
  next: Slot;
  /** The peer's last description of its log, from which a sync finds its base. */
  info: LogState | undefined;
  /** Boot number of the process that last promised, or asked for a sync. */
  boot: number;
  /** Last slot and size of each unacknowledged message, in order. */
  inflight: { readonly through: Slot; readonly bytes: number }[];
  inflightBytes: number;
  /** After a resend, one message at a time is sent until one is acknowledged. */
  probing: boolean;
  /** The transport's buffer towards this peer is full. */
  blocked: boolean;
  /** Nothing is sent before this tick, because the peer was busy. */
  pausedUntil: number;
  /**
   * Tick from which `retransmitTicks` count: that of the last new acknowledgement or resend, or of
   * the first message sent while none was in flight.
   */
  progressAt: number;
  /** The highest `decidedThrough` that the peer was sent. */
  sentDecided: Slot;
  /** From this tick on, a `decide` tells the peer what no accept has told it (rule D3). */
  decideFrom: number;
  /**
   * The peer's disk has lost acknowledged entries: it is not counted under this ballot (rule I3).
   */
  suspect: boolean;
  /** The newest batch of reads that the peer has confirmed. */
  readAck: number;
  /** The tick at which a batch of reads had last waited too long for this peer; 0 if none has. */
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
   * Last slot of the log when this leadership began. Its Start entry is included, unless an
   * undecided configuration delayed that entry.
   */
  readonly floor: Slot;
  /** Last slot of the adopted log, before the Start entry. */
  readonly adoptedLast: Slot;
  /** The accepted ballot of the log that was adopted. */
  readonly sourceAccepted: Ballot;
  /**
   * Slot of this leader's Start entry; undefined while a configuration from an earlier leader is
   * undecided.
   */
  startSlot: Slot | undefined;
  /** Proposals that wait until a configuration is decided (rule M3), and their size. */
  readonly held: Extract<Input, { readonly type: "propose" }>[];
  heldBytes: number;
  /** The change of members that this process has proposed, until it is complete (rule M6). */
  change: { readonly id: RequestNumber; readonly slot: Slot } | undefined;
  readonly peers: Map<NodeId, Peer>;
  /** Bytes of the undecided entries. */
  undecidedBytes: number;
  /**
   * When this leader was last connected to a quorum that has promised no higher ballot, in ticks
   * and in monotonic ms (rule Q0).
   */
  lastQuorumTick: number;
  lastQuorumMs: number;
  /** Tick at which an entry was last decided, or none was undecided (rule Q4). */
  lastDecidedTick: number;
  /** Tick since which a connected member has a promise above this ballot (rule Q3). */
  stuckSince: number | undefined;
  /**
   * The earliest tick at which this leader, if its disk is low, steps down for a voter with room
   * (rule F6).
   */
  givesWayFrom: number;
  readonly reads: LeaderReads;
  /**
   * The ballot of the previous leader, if it transferred leadership. Nodes that still follow it may
   * promise at once (rule T2).
   */
  readonly transferFrom: Ballot | undefined;
  /** The leadership transfer in progress: proposals are refused meanwhile. */
  transfer: Transfer | undefined;
}

export interface Transfer {
  readonly id: RequestNumber;
  /** The only acceptable successor; undefined accepts any voter. */
  readonly to: NodeId | undefined;
  /** Voters that refused, or did not take over in time. */
  readonly passedOver: Set<NodeId>;
  /** Tick at which the current attempt ends. */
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
    /** Tick at which its heartbeat was sent. */
    readonly sentAt: number;
  }[];
  /**
   * The newest batch when a late one last made this leader ask all voters. Batches up to it do not
   * cause that again.
   */
  askedAll: number;
  /** Until this tick, the heartbeats of new batches go to all voters. */
  asksAllUntil: number;
}
