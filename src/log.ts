/**
 * The interfaces between this package and an application: what a replicated log offers
 * (`ReplicatedLog`), and what it needs of the state machine that it drives (`StateMachine`). Types
 * only.
 */
import type { Epoch } from "./base/epoch.ts";
import type { NodeId, Slot } from "./base/ids.ts";

/** The place of an entry that is being applied. */
export interface AppliedAt {
  readonly slot: Slot;
  /**
   * The epoch of the leader that appended the entry. It never goes down from one entry to the next.
   */
  readonly epoch: Epoch;
  /**
   * In a compound entry, which has commands for several state machines: the results of the commands
   * before this one.
   */
  readonly earlier: readonly Uint8Array[];
}

/**
 * Gets the decided commands in slot order, the same ones on every node. It must be deterministic:
 * results may depend only on the state, the command and its place in the log, and never on a clock
 * or on random numbers.
 */
export interface StateMachine {
  /**
   * Applies a command and returns its result. Synchronous, for any command. If it throws or returns
   * anything but bytes, that is a bug and stops the node, because every other replica would fail at
   * the same entry. `command` must not be changed, and must be copied if it is kept.
   */
  apply(command: Uint8Array, at: AppliedAt): Uint8Array;
  /**
   * Returns a view of the present state, without later changes. Called between two entries, and
   * never while another view is open. It should take a few milliseconds at most, whatever the size
   * of the state. If it throws, the node stops.
   */
  capture(): SnapshotView;
  /**
   * Begins to build a state from a snapshot, beside the live one, which changes only with
   * `install()`. If it throws, the node stops.
   */
  stage(): RestoreSink;
  /**
   * For state machines whose command can be in a compound entry before the last one. The draft
   * executes commands at once, but changes the state only with `commit`. One draft is open at a
   * time.
   *
   * When a new release of a state machine adds `draft` or `check`, it must run on every member
   * before such an entry is proposed. A member without them treats the entry as malformed, and does
   * not change its state.
   */
  draft?(at: AppliedAt): Draft;
  /**
   * For state machines whose command can be the last one in a compound entry. Tells whether `apply`
   * would accept this command now, and changes nothing. `at.earlier` has the results of the earlier
   * commands.
   *
   * @returns undefined if it would; `apply` follows at once and must then succeed. Otherwise the
   * reason as bytes: no part of the entry takes effect, and the proposer gets these bytes.
   */
  check?(command: Uint8Array, at: AppliedAt): Uint8Array | undefined;
  /**
   * Called before a command is appended, to find obvious mistakes early.
   *
   * @returns why this cannot be a command of this state machine, or undefined. `propose` then
   * rejects with TSO_INVALID_ARGUMENT, and nothing is appended.
   */
  refuses?(command: Uint8Array): string | undefined;
  /**
   * If this is an envelope, the names of the state machines inside it. Read when the node starts,
   * and sent to the other members (see `ReplicatedLog.membersWithoutChannel`). Without it, the
   * state machine has no channels.
   */
  readonly channels?: readonly string[] | undefined;
}

/**
 * Commands that a state machine has executed without changing its state yet. The caller ends it
 * with `commit` or `abandon`.
 */
export interface Draft {
  /**
   * Executes a command as if the commands that this draft has accepted had already changed the
   * state. A command that is not `accepted` changes nothing and ends the compound entry.
   */
  apply(command: Uint8Array): { readonly accepted: boolean; readonly result: Uint8Array };
  /** Must not fail. */
  commit(): void;
  abandon(): void;
}

/** A state machine's state at one moment, to be written to a snapshot. */
export interface SnapshotView {
  /**
   * Called once at most. A chunk has at most 16 MiB. Restoring passes the same chunks in the same
   * order to `RestoreSink.write`. They are requested as fast as the disk takes them, while `apply`
   * continues.
   */
  chunks(): Iterable<Uint8Array> | AsyncIterable<Uint8Array>;
  /** The view is no longer needed. Also called if it was read partly, or not at all. */
  release(): void;
}

/** Builds a state from the chunks of a snapshot. The caller ends it with `finish` or `discard`. */
export interface RestoreSink {
  /**
   * Called with the next chunk only after this call has finished. The state machine may keep the
   * bytes.
   */
  write(chunk: Uint8Array): void | Promise<void>;
  finish(): Prepared | Promise<Prepared>;
  discard(): void;
}

/**
 * A complete new state. `install` must not fail, because an envelope first finishes the states of
 * all its state machines, and then installs all of them.
 */
export interface Prepared {
  install(): void;
  discard(): void;
}

/** Why a command has no effect and never will. */
export type NotAppliedReason =
  | "not-leader"
  | "epoch-differs"
  /** A member does not know the channel, and would have to stop at such an entry. */
  | "channel-unknown"
  | "overloaded"
  | "disk-low"
  | "too-large"
  | "transferring"
  | "aborted"
  | "superseded"
  | "closed";
/** Why the outcome of a command is unknown. */
export type UnknownReason = "deadline" | "aborted" | "snapshot" | "closed";

/** How a proposal ended. */
export type ProposalOutcome =
  /**
   * Decided for good, and applied on this node. Slot, epoch and result are those of this proposal,
   * never of another entry with the same bytes.
   */
  | {
      readonly type: "applied";
      readonly slot: Slot;
      readonly epoch: Epoch;
      readonly result: Uint8Array;
    }
  /** Has no effect and never will, so it can be retried (rule D4). `detail` is for people. */
  | {
      readonly type: "not-applied";
      readonly reason: NotAppliedReason;
      readonly leader?: NodeId | undefined;
      readonly detail?: string | undefined;
    }
  /** May have been decided, or may still be. */
  | { readonly type: "unknown"; readonly reason: UnknownReason };

/** A replicated log that drives one state machine, as seen from one node. */
export interface ReplicatedLog {
  /**
   * Appends a command, and resolves once its outcome is known. The command is copied.
   *
   * - At a follower the outcome is `not-applied`, with the leader if it is known. Commands are not
   *   forwarded.
   * - With `epoch`, the command is appended only if this node leads under exactly that epoch.
   * - If `signal` is aborted before the command is appended, the outcome is `not-applied`; after
   *   that it is `unknown`, at once.
   * - Once the log is closed, or its state machine has thrown, the outcome is `not-applied`.
   *
   * @throws OracleError TSO_INVALID_ARGUMENT if `command` is not a Uint8Array, or the state machine
   * `refuses` it; it never rejects for another reason
   */
  propose(
    command: Uint8Array,
    options?: { readonly epoch?: Epoch | undefined; readonly signal?: AbortSignal | undefined },
  ): Promise<ProposalOutcome>;
  /**
   * Resolves once the local state has everything that was decided before this call, on any node.
   * Writes nothing to the log. Rejects if that cannot be confirmed, or with the signal's reason; it
   * changes nothing in either case.
   */
  barrier(options?: { readonly signal?: AbortSignal | undefined }): Promise<void>;
  /**
   * Whether this node still led under `epoch` when this was called, so that no later leadership had
   * begun. It takes one round of messages to a quorum that begins after the call (rule R6), and no
   * write. False if this node no longer leads under `epoch`, or if no quorum responds in time. To
   * confirm a request, call this after the request has arrived.
   */
  confirm(epoch: Epoch): Promise<boolean>;
  /**
   * Yields the present leadership, then each change. A slow reader gets only the newest one. It
   * reports "leader" once this node has applied the Start entry of its leadership, and so every
   * entry of earlier leaders. Each leadership has a higher epoch than all before it, also after
   * restarts. Any number of callers can follow it. Ends when the signal is aborted or the log is
   * closed.
   */
  leadership(options?: { readonly signal?: AbortSignal | undefined }): AsyncIterable<Leadership>;
  /**
   * The members, this node included, whose state machine lacks this channel, according to what each
   * member last reported. A state machine that is not an envelope has no channels. `channel()` uses
   * this to propose nothing that a member could not read.
   *
   * A member from which this node has never received a message is not listed. It cannot be in the
   * quorum that elected this leader. So if the list is empty, that whole quorum can apply an entry
   * for the channel, unless a member later returns to a release without it. A log whose members
   * always run the same release can omit this method.
   */
  membersWithoutChannel?(channel: string): readonly NodeId[];
  /** @deprecated Use `membersWithoutChannel`. A log may have either name. */
  lacking?(channel: string): readonly NodeId[];
  /**
   * The members, this node included, that have not said that they read this format of entries. A
   * member from which this node has never received a message is listed. A release stops at an entry
   * in a format that it does not read, so a leader uses one only while this list is empty.
   *
   * A log without this method takes entries of format 1 only. One whose members always run the
   * same release can return an empty list.
   */
  readonly membersWithoutFormat?: ((format: number) => readonly NodeId[]) | undefined;
  /** @deprecated Use `membersWithoutFormat`. A log may have either name. */
  readonly notReading?: ((format: number) => readonly NodeId[]) | undefined;
}

/** What this node knows of the present leader. */
export type Leadership =
  | { readonly role: "leader"; readonly epoch: Epoch }
  | {
      readonly role: "follower";
      readonly leader?: { readonly node: NodeId; readonly epoch: Epoch } | undefined;
    }
  /** `disk-low`: no node can lead, because the disks of all that this node reaches are full. */
  | { readonly role: "unknown"; readonly reason?: "disk-low" | undefined };
