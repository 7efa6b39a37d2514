/**
 * The interface between the server and the log or store that keeps its state: leadership, commands
 * and the applied state.
 */
import type { Epoch } from "../base/epoch.ts";
import type { NodeId } from "../base/ids.ts";
import type { DiskReadings } from "../base/measures.ts";
import type { NotAppliedReason, UnknownReason } from "../log.ts";
import type { ClaimView } from "./rules/claims/state.ts";
import type { OracleCommand, OracleOutcome } from "./rules/command.ts";
import type { CapturedState, OracleChange, OracleState, SequenceState } from "./rules/state.ts";
import type { StoreStatus } from "./store-status.ts";

/**
 * The leadership as clients need it: with the endpoint at which the leader serves, `host:port`
 * without a scheme.
 */
export type ServedLeadership =
  | { readonly role: "leader"; readonly epoch: Epoch }
  | {
      readonly role: "follower";
      readonly leader?:
        | { readonly epoch: Epoch; readonly endpoint?: string | undefined }
        | undefined;
    }
  /** `disk-low`: no node can lead, because the disks are full. */
  | { readonly role: "unknown"; readonly reason?: "disk-low" | undefined };

export type Submitted =
  /** Durable, and applied on this node. */
  | { readonly type: "applied"; readonly outcome: Exclude<OracleOutcome, { type: "fenced" }> }
  /**
   * Not applied: the command's epoch is not the current one of this node. `by` is the epoch that
   * replaced it, if known.
   */
  | { readonly type: "fenced"; readonly by?: Epoch | undefined }
  /**
   * Not applied, and it never will be. `unavailable`: the store cannot be used now; a retry may
   * succeed, here or on another node.
   */
  | {
      readonly type: "not-applied";
      readonly reason: NotAppliedReason | "unavailable";
      readonly detail?: string | undefined;
    }
  /**
   * It may have been applied, or may still be. `storage`: the disk failed for good, and
   * `leadership()` ends with the error.
   */
  | {
      readonly type: "unknown";
      readonly reason: UnknownReason | "unavailable" | "storage";
      readonly detail?: string | undefined;
    };

/** The state applied on this node. */
export interface OracleView extends Omit<OracleState, "claims"> {
  /** Absent where `ConsensusDriver.claims` is. */
  readonly claims?: ClaimView | undefined;
  /**
   * The safe frontier, in physical ms: the lowest bound of any recorded lease, or the high water if
   * that is lower.
   */
  readonly frontier: number;
  /** In the order in which they were created: a new one comes last. */
  sequences(): Iterable<readonly [string, SequenceState]>;
  /**
   * The whole state at this moment, while the view goes on changing. Absent: a running server of
   * this driver cannot be backed up.
   */
  capture?(): CapturedState;
}

export interface ConfirmOptions {
  /**
   * Whether `view()` must also contain every command that was applied anywhere before the call.
   * @defaultValue false
   */
  readonly view?: boolean | undefined;
}

/**
 * Executes the server's commands, makes their results durable and reports who leads. Sequences and
 * leases work on every driver. A driver has one server at a time: its leadership has one
 * subscriber.
 */
export interface ConsensusDriver {
  /**
   * The current leadership first, then changes. A slow reader misses changes, never the newest one.
   * It ends only with an error, after which the driver is unusable.
   * @throws OracleError TSO_ALREADY_SUBSCRIBED on the first `next()` while there is another
   * subscriber: two servers on one driver would grant the same timestamps.
   */
  leadership(options?: {
    readonly signal?: AbortSignal | undefined;
  }): AsyncIterable<ServedLeadership>;
  /**
   * Never rejects, except for a bug. "applied" means durable. Commands are applied in the order in
   * which they were submitted.
   */
  submit(command: OracleCommand): Promise<Submitted>;
  /**
   * Whether `epoch` was still the newest when this was called. False if a newer leadership has
   * begun, or if this could not be proven. With the option `view`, `view()` then contains every
   * command that was applied anywhere before the call: on a replicated log, another node may have
   * applied an entry, and answered from it, before this node has. A new leader asks so before its
   * take-over: it must see the leases that are on record.
   */
  confirm(epoch: Epoch, options?: ConfirmOptions): Promise<boolean>;
  /** The state applied on this node. */
  view(): OracleView;
  /**
   * The members that are not known to execute commands of this format: such a command is not
   * applied while there are any. Absent: it takes commands of format 1 only, which are all but
   * `raise-limits` and those about claims.
   */
  readonly membersWithoutFormat?: ((format: number) => readonly NodeId[]) | undefined;
  /** @deprecated Use `membersWithoutFormat`. A driver may have either name. */
  readonly notReading?: ((format: number) => readonly NodeId[]) | undefined;
  /** Whether it can keep claims and sessions. @defaultValue false */
  readonly claims?: boolean | undefined;
  /**
   * Present if an application can put `takeBlocks` into entries that bypass the server, so that no
   * request turns claims on. Returns whether such an entry was refused because they are off.
   */
  readonly hasRefusedClaim?: (() => boolean) | undefined;
  /** What monitoring should know of this node's disk, from memory: it must not read the disk. */
  readonly disk?: (() => DiskReadings | undefined) | undefined;
  /** What the store behind this driver says of itself, from memory. */
  readonly storeStatus?: (() => StoreStatus | undefined) | undefined;
  /**
   * Releases everything. Commands in flight get an outcome first: a store finishes them, and this
   * waits for it; on a log their outcome is unknown at once. Safe to call twice.
   */
  close(): Promise<void>;
}

/**
 * What became of a commit. `notApplied`: the changes are not in the store and never will be, for
 * this reason, and the state is as before; for a store that can tell.
 */
export type Committed = "committed" | "fenced" | { readonly notApplied: string };

/**
 * Durable state behind a fence: a file, a row in a database, a key in etcd. `storeDriver` adds the
 * rest: rules, group commit and outcomes. A rejection with OracleError TSO_STORAGE,
 * TSO_WRONG_FORMAT or TSO_LOCKED is final. After any other rejection the driver opens the store
 * again. No two processes may use the same epoch. Every promise must resolve or reject in the end:
 * the driver waits for it before it calls again.
 */
export interface FencedStore {
  /**
   * True where no other process can open the store while this one has it open. `confirm` then needs
   * no access to the store.
   */
  readonly exclusive?: boolean | undefined;
  /**
   * Durably raises the fence to `epoch`, THEN reads the state. Returns it as the changes that build
   * it.
   *
   * Afterwards no earlier commit may take effect: neither one of a lower epoch, nor one of this
   * epoch that is still in flight although its call has failed. Changes are absolute values, so a
   * late commit would revert the state. A store where that can happen needs a version as well: each
   * open and each commit raises it, and a commit names the version that it follows.
   * @throws OracleError TSO_FENCED where the fence is higher already.
   */
  open(epoch: Epoch): Promise<Iterable<OracleChange>>;
  /**
   * Makes the changes durable, all or none, if the fence still is `epoch`. A call without changes
   * only checks the fence. A store that keeps changes by their type must refuse one that it does
   * not know: later releases may bring more. After a rejection the outcome is unknown: the driver
   * discards its state and opens the store again. One call at a time.
   */
  commit(changes: readonly OracleChange[], epoch: Epoch): Promise<Committed>;
  /**
   * Proves that the fence was still `epoch` when this was called, without a write, beside the
   * commit in flight. `undefined`: this store cannot prove it so at present.
   * @defaultValue an empty commit proves it
   */
  readonly confirm?: ((epoch: Epoch) => Promise<boolean | undefined>) | undefined;
  /**
   * Whether it keeps every `OracleChange`, also those about claims and sessions. Without it the
   * store is given none of them, and requests with a claim are refused.
   * @defaultValue false
   */
  readonly claims?: boolean | undefined;
  /**
   * A commit takes no further command once its changes have about this many bytes: for stores whose
   * other users have to wait for a large write. One command can have more.
   * @defaultValue no limit but that of their number
   */
  readonly batchBytes?: number | undefined;
  /** As `ConsensusDriver.leadership`, for one subscriber. */
  leadership(options?: {
    readonly signal?: AbortSignal | undefined;
  }): AsyncIterable<ServedLeadership>;
  /** As `ConsensusDriver.disk`. */
  readonly disk?: (() => DiskReadings | undefined) | undefined;
  /**
   * For a store that other machines run: what monitoring should know of them, from memory. It must
   * not ask them.
   */
  readonly status?: (() => StoreStatus | undefined) | undefined;
  close(): Promise<void>;
}
