/**
 * The messages between nodes. The network may lose, duplicate, reorder or delay any of them, even
 * for hours. `ballot` is the ballot of the leader or candidate that sends a message; in a reply, it
 * is the ballot being replied to. A receiver compares it only with its own promise.
 *
 * Some messages must not be sent before a write is durable, as noted in their descriptions. The
 * core enforces this, so the runtime can send every message as soon as a step returns it.
 */
import type { NodeId, Slot } from "../../../lib/base/ids.ts";
import type { Ballot } from "./ballot.ts";
import type { Configuration } from "./configuration.ts";
import type { Entry } from "./entry.ts";
import type { SnapshotMeta } from "./snapshot.ts";

/**
 * Sent to all members in every round. A leader also sends one when it closes a batch of reads, to
 * as many voters as it needs or, after a late reply, to all (rule R2).
 */
export interface HeartbeatMessage {
  readonly type: "heartbeat";
  /**
   * Increases with every round of this process. A reply that echoes it proves that the link works
   * in both directions.
   */
  readonly round: number;
  /** Set by a leader only. */
  readonly ballot?: Ballot | undefined;
  /** The receiver may use it only as far as its log is known to equal the leader's. */
  readonly decidedThrough: Slot;
  /** The newest batch of reads under this ballot; 0 if there was none. */
  readonly readSeq: number;
  readonly configVersion: number;
}

/** The heartbeat of a leader that may be blocked for the next `ms` milliseconds (rule E7). */
export interface PauseMessage extends Omit<HeartbeatMessage, "type"> {
  readonly type: "pause";
  readonly ms: number;
}

/**
 * The highest claims that a node has made to another about its own disk (rule I3): the highest
 * `promised`, and the highest (accepted, cut, last). Neither goes down.
 */
export interface DiskClaims {
  readonly promised: Ballot;
  readonly accepted: Ballot;
  readonly cut: number;
  readonly last: Slot;
}

/**
 * Reply to a heartbeat. `decidedThrough`, `last` and `accepted` describe the durable image;
 * `promised` may not be durable yet.
 */
export interface HeartbeatReplyMessage {
  readonly type: "heartbeat-reply";
  readonly round: number;
  readonly promised: Ballot;
  /** The sender's own ballot if it leads, otherwise that of the leader it follows. */
  readonly leader?: Ballot | undefined;
  /** Whether the sender has a working leader, or is one (rule E3). */
  readonly happy: boolean;
  /** Whether the sender's disk has room for new proposals (rule F6). */
  readonly hasRoom: boolean;
  readonly configVersion: number;
  readonly decidedThrough: Slot;
  readonly last: Slot;
  /** The same as an accepted message, in case that one was lost. */
  readonly accepted?:
    | { readonly ballot: Ballot; readonly through: Slot; readonly cut: number }
    | undefined;
  /**
   * The heartbeat's `readSeq` if the sender has promised the heartbeat's ballot, otherwise 0 (rule
   * R3).
   */
  readonly readSeq: number;
  /**
   * The highest claims that the receiver has made to the sender about the receiver's disk. If that
   * disk holds less now, it was rolled back (rule I3).
   */
  readonly seen?: DiskClaims | undefined;
}

/**
 * Phase 1a: requests a promise for this ballot. It is sent by a candidate, and by a leader to
 * members that have not promised, only once the sender's own promise is durable.
 */
export interface PrepareMessage {
  readonly type: "prepare";
  readonly ballot: Ballot;
  readonly decidedThrough: Slot;
  readonly accepted: Ballot;
  readonly last: Slot;
  readonly lastOrigin: Ballot;
  /**
   * The ballot of the leader that requested this campaign (rule T2). Its followers may promise
   * immediately.
   */
  readonly transferFrom?: Ballot | undefined;
}

/** A node's log at a moment when memory and disk are equal. */
export interface LogState {
  readonly accepted: Ballot;
  /** The end of the log, undecided entries included. */
  readonly last: Slot;
  readonly lastOrigin: Ballot;
  readonly decidedThrough: Slot;
  readonly decidedOrigin: Ballot;
  readonly cut: number;
}

/**
 * Phase 1b: promises the ballot, and describes the sender's log. Sent only once the promise is
 * durable and no write is in flight.
 */
export interface PromiseMessage extends LogState {
  readonly type: "promise";
  readonly ballot: Ballot;
  readonly compactedThrough: Slot;
  readonly configuration: Configuration;
  /** The entries that the candidate lacks, if they are few (rule P3). */
  readonly tail?: { readonly after: Slot; readonly entries: readonly Entry[] } | undefined;
}

/**
 * The reason why a node rejects a ballot:
 * - `ballot`: it has promised a higher ballot.
 * - `unpromised`: it has not promised this ballot yet.
 * - `happy`: it has a working leader.
 * - `grace`: it has just promised another candidate.
 * - `stale`: the leader's log contradicts decided entries.
 */
export type RejectReason = "ballot" | "unpromised" | "happy" | "grace" | "stale";

/** Rejects a ballot. Losing this message costs time, but does not affect safety. */
export interface RejectMessage {
  readonly type: "reject";
  /** The refused ballot. */
  readonly re: Ballot;
  readonly reason: RejectReason;
  readonly promised: Ballot;
  readonly decidedThrough: Slot;
}

/**
 * Makes the receiver's log equal to the leader's after `base`. It carries the whole adopted tail,
 * because a partial tail would be unsafe (INV-6). Sent only once the ballot is durable at the
 * leader.
 */
export interface SyncMessage {
  readonly type: "sync";
  readonly ballot: Ballot;
  readonly base: Slot;
  readonly baseOrigin: Ballot;
  readonly entries: readonly Entry[];
  /** The end of the leader's log when it began to lead. The entries must reach this slot. */
  readonly floor: Slot;
  readonly decidedThrough: Slot;
}

/**
 * Requests a sync. It is sent by a follower that has promised but whose log may differ from the
 * leader's, under the same conditions as a promise.
 */
export interface SyncRequestMessage extends LogState {
  readonly type: "sync-request";
  readonly ballot: Ballot;
}

/**
 * Phase 2a: carries new entries and the leader's `decidedThrough`. Sent only once the ballot is
 * durable at the leader, although the entries need not be (rule W3).
 */
export interface AcceptMessage {
  readonly type: "accept";
  readonly ballot: Ballot;
  readonly base: Slot;
  readonly baseChain: number;
  readonly entries: readonly Entry[];
  readonly decidedThrough: Slot;
}

/**
 * Phase 2b: the sender's durable log equals the leader's up to and including this slot. Sent only
 * once the entries are durable.
 */
export interface AcceptedMessage {
  readonly type: "accepted";
  readonly ballot: Ballot;
  readonly through: Slot;
  readonly cut: number;
}

/** Requests that the leader resend all entries after `match`. */
export interface NackMessage {
  readonly type: "nack";
  readonly ballot: Ballot;
  readonly match: Slot;
  readonly reason: "gap" | "busy";
}

/** Reports the leader's `decidedThrough` when there is no accept message to carry it. */
export interface DecideMessage {
  readonly type: "decide";
  readonly ballot: Ballot;
  readonly decidedThrough: Slot;
}

/**
 * The receiver needs entries that are no longer in the leader's memory, or too many for one sync.
 * It should fetch decided entries.
 */
export interface CatchupHintMessage {
  readonly type: "catchup-hint";
  readonly ballot: Ballot;
  readonly decidedThrough: Slot;
}

/** Identifies a request. Combined with the id of the requesting node, it is never reused. */
export interface RequestId {
  readonly boot: number;
  readonly count: number;
}

export function sameRequest(a: RequestId | undefined, b: RequestId): boolean {
  return a?.boot === b.boot && a.count === b.count;
}

/**
 * Requests one of the following, depending on `kind`:
 * - `facts`: decided entries, from any node.
 * - `tail`: undecided entries, for a candidate, from a node that has promised it.
 * - `snapshot`: the offer of a snapshot, for a node that cannot read its own.
 */
export interface FetchRequestMessage {
  readonly type: "fetch-request";
  readonly id: RequestId;
  readonly kind: "facts" | "tail" | "snapshot";
  /** The ballot of the candidate that requests a tail. */
  readonly ballot?: Ballot | undefined;
  /**
   * Requests the entries after this slot. The node that replies must have an entry of the same
   * origin at this slot.
   */
  readonly after: Slot;
  readonly afterOrigin: Ballot;
  readonly maxBytes: number;
}

/**
 * The reason why a fetch returned no entries:
 * - `mismatch`: the sender has a different entry at `after`.
 * - `facts-first`: the tail begins with decided entries that are no longer in the sender's memory.
 *   Fetch them with the kind `facts` first.
 */
export type FetchProblem = "mismatch" | "facts-first";

/** The reply to a `fetch-request`. */
export interface FetchReplyMessage {
  readonly type: "fetch-reply";
  readonly id: RequestId;
  readonly after: Slot;
  readonly entries: readonly Entry[];
  readonly decidedThrough: Slot;
  readonly problem?: FetchProblem | undefined;
  /** A snapshot, offered if the sender's log begins later or an offer was requested (rule S1). */
  readonly snapshot?: SnapshotMeta | undefined;
}

/** Forwards a read from a follower to its leader (rule R4). */
export interface ReadRequestMessage {
  readonly type: "read-request";
  readonly id: RequestId;
}

/**
 * The reply to a `read-request`. `through` is the slot that must be applied before the read is
 * served, or undefined if the read could not be confirmed.
 */
export interface ReadReplyMessage {
  readonly type: "read-reply";
  readonly id: RequestId;
  readonly through?: Slot | undefined;
}

/** Asks a follower that has the whole log to campaign now (rule T2). */
export interface TimeoutNowMessage {
  readonly type: "timeout-now";
  readonly ballot: Ballot;
  readonly id: RequestId;
}

/** Reports that the follower cannot take over. The leader tries another, or continues to lead. */
export interface TransferRefusedMessage {
  readonly type: "transfer-refused";
  readonly ballot: Ballot;
  readonly id: RequestId;
}

/** Requests a chunk of the snapshot with this id, so that different snapshots are never mixed. */
export interface SnapshotRequestMessage {
  readonly type: "snapshot-request";
  readonly snapshot: string;
  readonly position: number;
  /** The maximum number of bytes to return. */
  readonly length: number;
}

/** The reply to a `snapshot-request`. */
export interface SnapshotChunkMessage {
  readonly type: "snapshot-chunk";
  readonly snapshot: string;
  readonly position: number;
  /** Undefined if this snapshot is deleted or damaged (rules S1 and S5). */
  readonly bytes?: Uint8Array | undefined;
  /** The CRC-32 of `bytes`. */
  readonly crc: number;
}

/** The messages that the snapshot transfer handles instead of the core. */
export type SnapshotMessage = SnapshotRequestMessage | SnapshotChunkMessage;

/** The messages that the core handles. */
export type ProtocolMessage =
  | HeartbeatMessage
  | PauseMessage
  | HeartbeatReplyMessage
  | PrepareMessage
  | PromiseMessage
  | RejectMessage
  | SyncMessage
  | SyncRequestMessage
  | AcceptMessage
  | AcceptedMessage
  | NackMessage
  | DecideMessage
  | CatchupHintMessage
  | FetchRequestMessage
  | FetchReplyMessage
  | ReadRequestMessage
  | ReadReplyMessage
  | TimeoutNowMessage
  | TransferRefusedMessage;

/** Any message between the members of a formed cluster. */
export type PaxosMessage = ProtocolMessage | SnapshotMessage;

export interface Outgoing<M extends PaxosMessage = ProtocolMessage> {
  readonly to: NodeId;
  readonly message: M;
}
