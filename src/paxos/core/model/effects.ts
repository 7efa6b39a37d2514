/** The inputs of a step, and its effects. */
import type { Epoch } from "../../../lib/base/epoch.ts";
import type { Brand, NodeId, Slot } from "../../../lib/base/ids.ts";
import type { Ballot } from "./ballot.ts";
import type { Configuration, MemberChange } from "./configuration.ts";
import type { Entry } from "./entry.ts";
import type { Image, PersistBatch } from "./image.ts";
import type { Outgoing, ProtocolMessage, RequestId } from "./messages.ts";
import type { SnapshotMeta } from "./snapshot.ts";

/**
 * Identifies a proposal, read, confirmation or transfer of this process. The caller assigns the
 * numbers, and never reuses one.
 */
export type RequestNumber = Brand<number, "RequestNumber">;

export type Input =
  | { readonly type: "tick" }
  /** The transport has verified the sender's node, disk and process (rules I1 and I2). */
  | {
      readonly type: "message";
      readonly from: NodeId;
      readonly storageId: string;
      readonly boot: number;
      readonly message: ProtocolMessage;
    }
  | { readonly type: "persisted"; readonly seq: number }
  | { readonly type: "persist-failed"; readonly reason: string }
  /**
   * With `epoch`, the entry is appended only if this node leads under that epoch. The caller must
   * not modify `payload` afterwards.
   */
  | {
      readonly type: "propose";
      readonly id: RequestNumber;
      readonly payload: Uint8Array;
      readonly epoch?: Epoch | undefined;
    }
  | { readonly type: "read"; readonly id: RequestNumber }
  | { readonly type: "confirm"; readonly id: RequestNumber; readonly epoch: Epoch }
  /** Like `confirm`, and announces that this leader may be blocked for `ms` (rule E7). */
  | {
      readonly type: "pause";
      readonly id: RequestNumber;
      readonly epoch: Epoch;
      readonly ms: number;
    }
  /** Ends that pause once a quorum has applied what is decided now, or after `ms` at the latest. */
  | { readonly type: "resume"; readonly id: RequestNumber; readonly ms: number }
  /** An attempt to connect to the peer was rejected, which a blocked process never causes (E7). */
  | { readonly type: "peer-absent"; readonly peer: NodeId }
  /** The state machine has applied every entry up to and including this slot. */
  | { readonly type: "applied"; readonly through: Slot }
  /**
   * The connection to this process of a peer broke without a `bye`, and the process did not
   * reconnect (rule E6).
   */
  | { readonly type: "connection-lost"; readonly peer: NodeId; readonly boot: number }
  /**
   * Transfer leadership to `to`, or to any voter that has the whole log (rule T1). The outcome is
   * in `Effects.transfers`.
   */
  | { readonly type: "transfer"; readonly id: RequestNumber; readonly to?: NodeId | undefined }
  /** Change the membership (rule M1). The outcome is in `Effects.changes`. */
  | ({ readonly type: "configure"; readonly id: RequestNumber } & ChangeRequest)
  /**
   * Campaign now, without waiting for the election timeout. This input is for operators and tests,
   * and is safe at any time. A node that may not campaign (`canCampaign`) ignores it.
   */
  | { readonly type: "campaign" }
  /** Callers on this peer wait for entries that they forwarded to this node (rule D3). */
  | { readonly type: "peer-waiting"; readonly peer: NodeId }
  /** The transport's buffer towards a peer has become full, or has room again. */
  | { readonly type: "send-blocked"; readonly peer: NodeId; readonly blocked: boolean }
  /** The lane that carries entries to a running peer has stalled, or works again (rule F7). */
  | { readonly type: "lane-stalled"; readonly peer: NodeId; readonly stalled: boolean }
  /** A snapshot that this node took of its own state machine is durable. */
  | { readonly type: "snapshot-made"; readonly meta: SnapshotMeta }
  /**
   * A snapshot pulled from a peer is durable, and the state machine has built its state alongside
   * the live state.
   */
  | { readonly type: "snapshot-pulled"; readonly meta: SnapshotMeta }
  /**
   * A pull was abandoned. `isRefused` means that the source does not have this snapshot, sends none
   * of it, or has a damaged copy, so another offer is used (rule S1).
   */
  | { readonly type: "snapshot-failed"; readonly id: string; readonly isRefused?: boolean }
  /**
   * A snapshot on this disk is no longer readable. `newest` is the newest remaining snapshot (rule
   * S5).
   */
  | {
      readonly type: "snapshot-lost";
      readonly meta: SnapshotMeta;
      readonly newest: SnapshotMeta | undefined;
    }
  /**
   * The lowest slot whose snapshot a peer is pulling from this node; undefined if there is none
   * (rule S4).
   */
  | { readonly type: "snapshot-served"; readonly from: Slot | undefined }
  /** The snapshot at this slot includes an entry that a peer might decide differently (rule S6). */
  | { readonly type: "snapshot-protects"; readonly through: Slot }
  /** The free space of the disk has crossed a limit (rule F6). */
  | { readonly type: "disk-room"; readonly room: DiskRoom };

/**
 * The free space level of a node's disk. With `low`, a leader accepts only small proposals. With
 * `none`, only promises and other small writes fit.
 */
export type DiskRoom = "enough" | "low" | "none";

/**
 * The state that a node starts from. The storage has verified that the log has no gap, and that its
 * checksums and checksum chain are valid.
 */
export interface Recovered {
  readonly node: NodeId;
  readonly storageId: string;
  /**
   * The number of times a process has started on this disk, including this one. It is durable
   * before this process sends anything.
   */
  readonly boot: number;
  readonly image: Image;
  /** The origins of all entries that have not been compacted, in order. */
  readonly runs: readonly OriginRun[];
  /** At least all entries starting at `image.decidedThrough`, or the whole log if it is shorter. */
  readonly tail: readonly Entry[];
  /**
   * The snapshot that the state machine was restored from. Its slot is between
   * `image.compactedThrough` and `image.decidedThrough`. It is undefined if the log begins at slot
   * 1, or if no snapshot could be read, in which case nothing can be applied (rule S3).
   */
  readonly snapshot?: SnapshotMeta | undefined;
  /**
   * The previous snapshot, if it is still on this disk. A starting node falls back to it if the
   * newer one cannot be read (rule S4).
   */
  readonly olderSnapshot?: SnapshotMeta | undefined;
  /** For a node that has joined, the configuration received from its peers (rule M8). */
  readonly introduction?: Configuration | undefined;
}

/** The slots from `from` up to the next run have this origin. */
export interface OriginRun {
  readonly from: Slot;
  readonly origin: Ballot;
}

/**
 * Why a proposal will never take effect: it was not appended, or another entry was decided in its
 * place (rule D4).
 */
export type RefusalReason =
  | "not-leader"
  | "epoch-differs"
  | "overloaded"
  | "disk-low"
  | "too-large"
  | "superseded"
  | "transferring";

/** The outcome of a proposal, as far as the replica knows it. */
export type ProposalResult =
  /** The proposal is decided. Its result follows once it is applied on this node. */
  | {
      readonly id: RequestNumber;
      readonly type: "decided";
      readonly slot: Slot;
      readonly origin: Ballot;
    }
  | {
      readonly id: RequestNumber;
      readonly type: "not-applied";
      readonly reason: RefusalReason;
      readonly leader?: NodeId | undefined;
    }
  /** A snapshot has replaced its slot, so this node cannot tell whether it was decided. */
  | { readonly id: RequestNumber; readonly type: "unknown" };

export type ReadResult =
  /** The read may be answered once `through` is applied here. */
  | { readonly id: RequestNumber; readonly type: "ready"; readonly through: Slot }
  | { readonly id: RequestNumber; readonly type: "confirmed" }
  | {
      readonly id: RequestNumber;
      readonly type: "failed";
      readonly reason: "not-leader" | "overloaded" | "timeout";
    };

/**
 * The reason why a leadership transfer failed:
 * - `not-leader`: this node does not lead.
 * - `transferring`: another transfer is in progress.
 * - `no-successor`: no voter was able to take over, or none did. This node continues to lead.
 */
export type TransferFailure = "not-leader" | "transferring" | "no-successor";

export type TransferResult =
  /** This node no longer leads. */
  | { readonly id: RequestNumber; readonly type: "stepped-down" }
  | { readonly id: RequestNumber; readonly type: "failed"; readonly reason: TransferFailure };

/** A membership change, with context that the node has but the pure replica does not. */
export interface ChangeRequest {
  readonly change: MemberChange;
  /** The configuration with the address overrides of `tsoracle set-addresses` applied (M7). */
  readonly inForce?: Configuration | undefined;
  /** A member that does not respond at its new address, and so counts towards no quorum (M7). */
  readonly absent?: NodeId | undefined;
}

/**
 * The reason why a membership change was refused. The less obvious values are:
 * - `busy`: this leader has not decided anything yet, an earlier change is not complete, or
 *   leadership is being transferred. Retry the change.
 * - `leader`: the change would remove or demote the leader. Transfer leadership first.
 * - `not-in-step`: the learner must have nearly the whole log before it can be promoted.
 * - `would-stop`: the voters that are connected and in step would not form a quorum.
 */
export type ChangeRefusal =
  | "not-leader"
  | "busy"
  | "leader"
  | "unknown-member"
  | "known-disk"
  | "unchanged"
  | "too-many-voters"
  | "too-many-members"
  | "last-voter"
  | "not-in-step"
  | "would-stop";

export type ChangeResult =
  /** The change is decided, and a quorum of the new configuration knows it (rule M6). */
  | {
      readonly id: RequestNumber;
      readonly type: "complete";
      readonly configuration: Configuration;
    }
  | { readonly id: RequestNumber; readonly type: "refused"; readonly reason: ChangeRefusal }
  /**
   * This node stopped leading during the change, which may have taken effect or may still do so.
   */
  | { readonly id: RequestNumber; readonly type: "unknown" };

/**
 * Decided entries that a peer requested and that are no longer in memory. The runtime reads them
 * from the disk and sends them.
 */
export interface FactsToServe {
  readonly to: NodeId;
  readonly id: RequestId;
  readonly after: Slot;
  readonly through: Slot;
  readonly maxBytes: number;
  readonly decidedThrough: Slot;
}

export interface SnapshotToPull {
  readonly from: NodeId;
  readonly meta: SnapshotMeta;
}

/** Why a node changed its role. */
export type RoleReason =
  | "prepare" // it promised another node
  | "campaign"
  | "elected"
  | "check-quorum"
  | "deposed"
  | "stale"
  | "stalled-disk"
  | "stalled-lane"
  | "low-disk"
  | "full-disk"
  | "no-progress"
  | "rebid"
  | "transfer"
  | "campaign-timeout"
  | "campaign-refused"
  | "needs-snapshot"
  | "removed";

/** For logs and counters only. */
export type CoreEvent =
  | {
      readonly type: "role";
      readonly role: "follower" | "candidate" | "leader";
      readonly ballot: Ballot;
      readonly reason: RoleReason;
    }
  | {
      readonly type: "dropped";
      readonly from: NodeId;
      readonly message: ProtocolMessage["type"];
      readonly reason: DropReason;
    };

export type DropReason =
  | "identity"
  | "old-boot"
  | "wrong-role"
  | "other-ballot"
  | "old-round"
  | "unknown-request"
  | "duplicate"
  | "stale"
  | "base-mismatch"
  | "recovering"
  | "malformed"
  | "no-room";

export interface Effects {
  /**
   * Messages that may be sent immediately, in this order. The core has already withheld everything
   * that must wait for the disk.
   */
  readonly sends: readonly Outgoing[];
  /**
   * A batch to write and flush, in order of `seq`. Each completion is reported with the `persisted`
   * input.
   */
  readonly persist?: PersistBatch | undefined;
  /**
   * Slots that are decided and durable on this node. They are returned in order, once per process
   * (rule W7).
   */
  readonly apply?: { readonly from: Slot; readonly through: Slot } | undefined;
  readonly proposals: readonly ProposalResult[];
  readonly reads: readonly ReadResult[];
  /** Undefined if there are none. */
  readonly transfers?: readonly TransferResult[] | undefined;
  /** Undefined if there are none. */
  readonly changes?: readonly ChangeResult[] | undefined;
  readonly serve: readonly FactsToServe[];
  /** A snapshot to pull from a peer. The result is `snapshot-pulled` or `snapshot-failed`. */
  readonly pull?: SnapshotToPull | undefined;
  /**
   * The disk has the log that continues this snapshot. The staged state must be installed before
   * anything else is applied (rule S3).
   */
  readonly install?: SnapshotMeta | undefined;
  /** A snapshot that is no longer useful and can be deleted (rule S2). */
  readonly discard?: SnapshotMeta | undefined;
  /**
   * Set if a snapshot should be taken now, regardless of the thresholds, for example because a peer
   * needs a newer one.
   */
  readonly snapshotWanted?: boolean | undefined;
  readonly events: readonly CoreEvent[];
  /** The reason why this node must stop. No effects follow (rule I5). */
  readonly fence?: string | undefined;
}
