/** What goes into a turn, and what comes out of it. */
import type { Slot } from "../../base/ids.ts";
import type { Leadership, Prepared, ProposalOutcome, SnapshotView } from "../../log.ts";
import type { Configuration } from "../core/model/configuration.ts";
import type {
  ChangeResult,
  Effects,
  FactsToServe,
  Input,
  ReadResult,
  RequestNumber,
  TransferResult,
} from "../core/model/effects.ts";
import type { Entry } from "../core/model/entry.ts";
import type { PersistBatch } from "../core/model/image.ts";
import type { Outgoing, PaxosMessage } from "../core/model/messages.ts";
import type { LogPoint, SnapshotMeta } from "../core/model/snapshot.ts";
import type { SnapshotPiece, SnapshotWork } from "./snapshot-transfer.ts";

export type TurnInput =
  | Exclude<
      Input,
      {
        readonly type:
          | "message"
          | "persisted"
          | "persist-failed"
          | "applied"
          | "snapshot-made"
          | "snapshot-pulled"
          | "snapshot-failed"
          | "snapshot-served";
      }
    >
  | (Omit<Extract<Input, { readonly type: "message" }>, "message"> & {
      readonly message: PaxosMessage;
    })
  /** The write in flight is durable. */
  | { readonly type: "written" }
  /** The write in flight failed, or may have failed: the node stops. */
  | { readonly type: "write-failed"; readonly reason: string }
  /**
   * The caller no longer waits for this proposal. It settles as not applied if no step has seen it
   * yet, else as unknown, because it may still be decided.
   */
  | { readonly type: "abandon"; readonly id: RequestNumber }
  /** Answers one request of `Actions.serve` with entries from its range. */
  | { readonly type: "served"; readonly request: FactsToServe; readonly entries: readonly Entry[] }
  /**
   * Answers `Actions.load`: consecutive entries from `load.from` on, as many as one read returned.
   * Empty if the log was compacted in the meantime.
   */
  | { readonly type: "loaded"; readonly entries: readonly Entry[] }
  | SnapshotInput;

/** Results of the runtime's work on snapshots. */
export type SnapshotInput =
  /** `isTight`: the disk has no room to keep an older one beside it. */
  | (Extract<Input, { readonly type: "snapshot-made" }> & { readonly isTight?: boolean })
  /** The snapshot that `Actions.capture` asked for was not written; another is taken later. */
  | { readonly type: "snapshot-skipped"; readonly isTight?: boolean }
  /** The first `bytes` bytes of the snapshot that is being received are on this disk. */
  | { readonly type: "snapshot-stored"; readonly id: string; readonly bytes: number }
  /**
   * The received snapshot is complete and durable, its checksum matches, and the state machine has
   * built its state beside the live one.
   */
  | { readonly type: "snapshot-staged"; readonly meta: SnapshotMeta; readonly prepared: Prepared }
  /** The received snapshot was not stored, and its files are deleted. */
  | { readonly type: "snapshot-refused"; readonly id: string; readonly reason: SnapshotRefusal }
  /** Answers a `check`. `isIntact`: the snapshot can be read, and its checksum matches. */
  | { readonly type: "snapshot-checked"; readonly id: string; readonly isIntact: boolean }
  /** Answers a `read`. `bytes` is absent if this disk no longer has that snapshot. */
  | {
      readonly type: "snapshot-read";
      readonly piece: SnapshotPiece;
      readonly bytes: Uint8Array | undefined;
    };

/**
 * `damaged`: its bytes do not match the checksum, so the peer's copy is damaged. `no-room`: it did
 * not fit. `disk`: this disk failed.
 */
export type SnapshotRefusal = "damaged" | "no-room" | "disk";

/** The state machine's frozen state, and the log position that it corresponds to. */
export interface Capture extends LogPoint {
  readonly configuration: Configuration;
  readonly view: SnapshotView;
}

/** The outcome of one proposal. */
export interface Settled {
  readonly id: RequestNumber;
  readonly outcome: ProposalOutcome;
}

/** Why a read or a confirmation failed. */
export type ReadFailure = Extract<ReadResult, { readonly type: "failed" }>["reason"] | "closed";

/** The result of one read or confirmation. */
export interface Answered {
  readonly id: RequestNumber;
  /** Whether the read may be served, or the epoch is still the newest. */
  readonly ok: boolean;
  readonly reason?: ReadFailure | undefined;
  /**
   * For a successful read: the state machine has applied every entry up to and including this slot.
   */
  readonly through?: Slot | undefined;
}

/** The first half of a turn: what must not wait for the state machine. */
export interface Begun extends Pick<Effects, "serve" | "events" | "fence"> {
  /** To be sent now, in this order. */
  readonly sends: readonly Outgoing<PaxosMessage>[];
  /**
   * To be written now; no other write is in flight. The runtime then puts in `written` or
   * `write-failed`.
   */
  readonly write?: PersistBatch | undefined;
}

/** The second half of a turn: what follows from applying entries. */
export interface Finished {
  /** To be read from the log on disk, and put in as `loaded`. Not repeated until then. */
  readonly load?: { readonly from: Slot; readonly through: Slot } | undefined;
  readonly settled: readonly Settled[];
  readonly answered: readonly Answered[];
  /** To be carried out in this order. */
  readonly snapshots: readonly SnapshotWork[];
  /**
   * To be written as a snapshot. The runtime then puts in `snapshot-made` or `snapshot-skipped`; no
   * other capture follows before that.
   */
  readonly capture?: Capture | undefined;
  /** The snapshot that has just replaced the state machine's state. */
  readonly installed?: SnapshotMeta | undefined;
  /** Answers to `transfer`; absent if there are none. */
  readonly transfers?: readonly TransferResult[] | undefined;
  /** Answers to `configure`; absent if there are none. */
  readonly changes?: readonly ChangeResult[] | undefined;
  /** Present only if it changed. */
  readonly leadership?: Leadership | undefined;
}

export interface Actions extends Begun, Finished {}
