/** The inputs of a step, and its effects. */
import type { Epoch } from "../../../base/epoch.ts";
import type { Brand, NodeId, Slot } from "../../../base/ids.ts";
import type { Ballot } from "./ballot.ts";
import type { Configuration, MemberChange } from "./configuration.ts";
import type { Entry } from "./entry.ts";
import type { Image, PersistBatch } from "./image.ts";
import type { Outgoing, ProtocolMessage, RequestId } from "./messages.ts";
import type { SnapshotMeta } from "./snapshot.ts";

/**
 * Identifies a proposal, read, confirmation or transfer of this process. The caller draws it, and
 * never uses one twice.
 */
export type RequestNumber = Brand<number, "RequestNumber">;

export type Input =
  | { readonly type: "tick" }
  /** The transport has verified node, disk and process of the sender (rules I1 and I2). */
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
   * not change `payload` any more.
   */
  | {
      readonly type: "propose";
      readonly id: RequestNumber;
      readonly payload: Uint8Array;
      readonly epoch?: Epoch | undefined;
    }
  | { readonly type: "read"; readonly id: RequestNumber }
  | { readonly type: "confirm"; readonly id: RequestNumber; readonly epoch: Epoch }
  /** The state machine has applied every entry up to and including this slot. */
  | { readonly type: "applied"; readonly through: Slot }
  /**
   * The connection to this process of a peer broke without a `bye`, and the process did not
   * reconnect (rule E6).
   */
  | { readonly type: "connection-lost"; readonly peer: NodeId; readonly boot: number }
  /**
   * Hand leadership to `to`, or to any voter that has the whole log (rule T1). The outcome is in
   * `Effects.transfers`.
   */
  | { readonly type: "transfer"; readonly id: RequestNumber; readonly to?: NodeId | undefined }
  /** Change the members (rule M1). The outcome is in `Effects.changes`. */
  | ({ readonly type: "configure"; readonly id: RequestNumber } & ChangeRequest)
  /**
   * Campaign now, without waiting for the election timeout; for operators and tests. Ignored at a
   * node that may not campaign (`canCampaign`). Safe at any time.
   */
  | { readonly type: "campaign" }
  /** The transport's buffer towards a peer has become full, or has room again. */
  | { readonly type: "send-blocked"; readonly peer: NodeId; readonly blocked: boolean }
  /** A snapshot that this node took of its own state machine is durable. */
  | { readonly type: "snapshot-made"; readonly meta: SnapshotMeta }
  /**
   * A snapshot pulled from a peer is durable, and the state machine has built its state beside the
   * live one.
   */
  | { readonly type: "snapshot-pulled"; readonly meta: SnapshotMeta }
  /**
   * A pull was given up. `isRefused`: its source does not have this snapshot, sends nothing of it,
   * or has a damaged one, so another offer is taken (rule S1).
   */
  | { readonly type: "snapshot-failed"; readonly id: string; readonly isRefused?: boolean }
  /**
   * A snapshot on this disk cannot be read any more. `newest` is the newest of the others (rule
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
  /** The free space of the disk has crossed a limit (rule F6). */
  | { readonly type: "disk-room"; readonly room: DiskRoom };

/**
 * `low`: a leader takes only small proposals. `none`: only promises and other small writes fit.
 */
export type DiskRoom = "enough" | "low" | "none";

/**
 * What a node starts from. The storage has verified that the log has no gap, and its checksums and
 * chain.
 */
export interface Recovered {
  readonly node: NodeId;
  readonly storageId: string;
  /**
   * Number of processes started on this disk, this one included; durable before this process sends
   * anything.
   */
  readonly boot: number;
  readonly image: Image;
  /** Origins of the whole log, compacted entries aside, in order. */
  readonly runs: readonly OriginRun[];
  /** At least every entry from `image.decidedThrough` on, or the whole log if it is shorter. */
  readonly tail: readonly Entry[];
  /**
   * The snapshot that the state machine was restored from; its slot is between
   * `image.compactedThrough` and `image.decidedThrough`. Undefined if the log begins at slot 1, or
   * if no snapshot could be read: then nothing can be applied (rule S3).
   */
  readonly snapshot?: SnapshotMeta | undefined;
  /**
   * The snapshot before that one, if it is still on this disk: a start takes it if the newer one
   * cannot be read (rule S4).
   */
  readonly olderSnapshot?: SnapshotMeta | undefined;
  /** For a node that has joined: the members as its peers knew them then (rule M8). */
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

export type ProposalResult =
  /** Decided; its result follows once it is applied here. */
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
 * `transferring`: another transfer is in progress. `no-successor`: no voter could take over, or
 * none did; this node goes on leading.
 */
export type TransferFailure = "not-leader" | "transferring" | "no-successor";

export type TransferResult =
  /** This node no longer leads. */
  | { readonly id: RequestNumber; readonly type: "stepped-down" }
  | { readonly id: RequestNumber; readonly type: "failed"; readonly reason: TransferFailure };

/** A change of the members, with what only the node around the replica can know. */
export interface ChangeRequest {
  readonly change: MemberChange;
  /** The configuration with the addresses that `tsoracle set-addresses` has put over it (M7). */
  readonly inForce?: Configuration | undefined;
  /** A member that does not answer at its new address, and so counts for no quorum (M7). */
  readonly absent?: NodeId | undefined;
}

/**
 * Why the members were not changed. `busy`: this leader has decided nothing yet, an earlier change
 * is not complete, or leadership is being transferred; ask again. `leader`: hand leadership over
 * first. `not-in-step`: the learner must have nearly the whole log. `would-stop`: the voters that
 * are connected and in step would be no quorum.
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
  /** Decided, and a quorum of the new configuration knows it (rule M6). */
  | {
      readonly id: RequestNumber;
      readonly type: "complete";
      readonly configuration: Configuration;
    }
  | { readonly id: RequestNumber; readonly type: "refused"; readonly reason: ChangeRefusal }
  /** This node stopped leading meanwhile: the members may have changed, or may still change. */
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
  | "prepare" // it promised another
  | "campaign"
  | "elected"
  | "check-quorum"
  | "deposed"
  | "stale"
  | "stalled-disk"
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
   * May be sent at once, in this order: the core has withheld everything that must wait for the
   * disk.
   */
  readonly sends: readonly Outgoing[];
  /**
   * To be written and flushed in order of `seq`. Each completion comes back as the input
   * `persisted`.
   */
  readonly persist?: PersistBatch | undefined;
  /** Decided, and durable here. In slot order, each slot once per process (rule W7). */
  readonly apply?: { readonly from: Slot; readonly through: Slot } | undefined;
  readonly proposals: readonly ProposalResult[];
  readonly reads: readonly ReadResult[];
  /** Undefined if there are none. */
  readonly transfers?: readonly TransferResult[] | undefined;
  /** Undefined if there are none. */
  readonly changes?: readonly ChangeResult[] | undefined;
  readonly serve: readonly FactsToServe[];
  /** A snapshot to pull from a peer. Ends in `snapshot-pulled` or `snapshot-failed`. */
  readonly pull?: SnapshotToPull | undefined;
  /**
   * The disk has the log that continues this snapshot. The staged state must be installed before
   * anything else is applied (rule S3).
   */
  readonly install?: SnapshotMeta | undefined;
  /** A snapshot that is no longer useful and can be deleted (rule S2). */
  readonly discard?: SnapshotMeta | undefined;
  /**
   * A peer needs a newer snapshot than there is: take one now, however few entries were applied
   * since the last.
   */
  readonly snapshotWanted?: boolean | undefined;
  readonly events: readonly CoreEvent[];
  /** Why this node must stop. There are no effects after this one (rule I5). */
  readonly fence?: string | undefined;
}
