/** The inputs and outputs of a turn. */
import type { Slot } from "../../lib/base/ids.ts";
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
  /** The write in flight failed or may have failed, which stops the node. */
  | { readonly type: "write-failed"; readonly reason: string }
  /**
   * The caller no longer waits for this proposal. It settles as `not-applied` if no step has seen
   * it yet, and otherwise as `unknown`, because it may still be decided.
   */
  | { readonly type: "abandon"; readonly id: RequestNumber }
  /** The result of one request in `Actions.serve`: entries from the requested range. */
  | { readonly type: "served"; readonly request: FactsToServe; readonly entries: readonly Entry[] }
  /**
   * The result of `Actions.load`: consecutive entries starting at `load.from`, as many as one read
   * returned. Empty if the log was compacted in the meantime.
   */
  | { readonly type: "loaded"; readonly entries: readonly Entry[] }
  | SnapshotInput;

/** The results of the runtime's snapshot operations. */
export type SnapshotInput =
  /** `isTight` means that the disk has no room to also keep an older snapshot. */
  | (Extract<Input, { readonly type: "snapshot-made" }> & { readonly isTight?: boolean })
  /** The snapshot requested by `Actions.capture` was not written. Another is taken later. */
  | { readonly type: "snapshot-skipped"; readonly isTight?: boolean }
  /** The first `bytes` bytes of the snapshot that is being received are on this disk. */
  | { readonly type: "snapshot-stored"; readonly id: string; readonly bytes: number }
  /**
   * The received snapshot is complete and durable, its checksum matches, and the state machine has
   * built its state alongside the live state.
   */
  | { readonly type: "snapshot-staged"; readonly meta: SnapshotMeta; readonly prepared: Prepared }
  /** The received snapshot was not stored, and its files are deleted. */
  | { readonly type: "snapshot-refused"; readonly id: string; readonly reason: SnapshotRefusal }
  /** The result of a `check`. `isIntact` means that it is readable and its checksum matches. */
  | { readonly type: "snapshot-checked"; readonly id: string; readonly isIntact: boolean }
  /** The result of a `read`. `bytes` is undefined if this disk no longer has the snapshot. */
  | {
      readonly type: "snapshot-read";
      readonly piece: SnapshotPiece;
      readonly bytes: Uint8Array | undefined;
    };

/**
 * The reason why a received snapshot was not stored:
 * - `damaged`: its bytes do not match the checksum, so the peer's copy is damaged.
 * - `no-room`: it did not fit on this disk.
 * - `disk`: this disk failed.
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

/** The output of the first half of a turn: actions that must not wait for the state machine. */
export interface Begun extends Pick<Effects, "serve" | "events" | "fence"> {
  /** Messages to send now, in this order. */
  readonly sends: readonly Outgoing<PaxosMessage>[];
  /**
   * The batch to write now; no other write is in flight. The runtime reports the result with
   * `written` or `write-failed`.
   */
  readonly write?: PersistBatch | undefined;
}

/** The output of the second half of a turn: actions that result from applying entries. */
export interface Finished {
  /** Entries to read from disk and report with `loaded`. No other load is requested until then. */
  readonly load?: { readonly from: Slot; readonly through: Slot } | undefined;
  readonly settled: readonly Settled[];
  readonly answered: readonly Answered[];
  /** Snapshot operations to execute in this order. */
  readonly snapshots: readonly SnapshotWork[];
  /**
   * The state to write as a snapshot. The runtime reports the result with `snapshot-made` or
   * `snapshot-skipped`, and no other capture is requested until then.
   */
  readonly capture?: Capture | undefined;
  /** The snapshot that has just replaced the state machine's state. */
  readonly installed?: SnapshotMeta | undefined;
  /** The results of `transfer` inputs, if any. */
  readonly transfers?: readonly TransferResult[] | undefined;
  /** The results of `configure` inputs, if any. */
  readonly changes?: readonly ChangeResult[] | undefined;
  /** The new leadership, if it has changed. */
  readonly leadership?: Leadership | undefined;
}

export interface Actions extends Begun, Finished {}
