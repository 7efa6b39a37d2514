/** The commands of the oracle's state machine, their outcomes, and the reasons for refusals. */
import type { Epoch } from "../../lib/base/epoch.ts";
import type { GroupOutcome, SequenceGroup } from "./blocks.ts";
import type { ClaimCommand, ClaimOutcome } from "./claims/commands.ts";
import type { OracleLimits } from "./limits.ts";
import type { Refusal } from "./refusal.ts";
import type { Lease, SequenceState } from "./state.ts";

/**
 * Commands carry the epoch of the leader that issued them (optional for sequences), so a late
 * command of a deposed leader changes nothing.
 */
export type OracleCommand =
  | TakeOverCommand
  | AdvanceCommand
  | ExpireCommand
  | SequenceCommand
  | SequenceInitCommand
  | LeaseAcquireCommand
  | LeaseRenewCommand
  | LeaseReleaseCommand
  | RaiseLimitsCommand
  | SetReuseCommand
  | ClaimCommand;

/** Raises the fence and gives the new leader its first window. */
export interface TakeOverCommand {
  readonly type: "take-over";
  readonly epoch: Epoch;
  /** The leader's clock, ms since 1970. */
  readonly now: number;
  /** How far the first window extends beyond its first timestamp, in ms. */
  readonly failoverAdvanceMs: number;
  /**
   * The command is refused if `now` is more than this far ahead of both the high water and the
   * stored clock. Using such a clock would permanently skip the timestamps in between.
   */
  readonly maxClockJumpMs: number;
  /** The limits, which must equal the stored limits. The first take-over stores them. */
  readonly limits: OracleLimits;
}

/** Raises the high water to at least `atLeast`. */
export interface AdvanceCommand {
  readonly type: "advance";
  readonly epoch: Epoch;
  readonly now: number;
  readonly atLeast: number;
}

/** Drops expired leases. Until this command is applied, they hold back the safe frontier. */
export interface ExpireCommand {
  readonly type: "expire";
  readonly epoch: Epoch;
  readonly now: number;
}

/** The requests of several callers in one entry. Without an epoch it is valid under any leader. */
export interface SequenceCommand {
  readonly type: "sequence";
  readonly epoch?: Epoch | undefined;
  readonly groups: readonly SequenceGroup[];
}

/** Sets the first value of a sequence that has not granted any values yet. */
export interface SequenceInitCommand {
  readonly type: "sequence-init";
  readonly epoch?: Epoch | undefined;
  readonly key: string;
  readonly first: bigint;
}

export interface LeaseAcquireCommand {
  readonly type: "lease-acquire";
  readonly epoch: Epoch;
  readonly now: number;
  readonly holder: Uint8Array;
  readonly holderEpoch: bigint;
  readonly ttlMs: number;
}

export interface LeaseRenewCommand {
  readonly type: "lease-renew";
  readonly epoch: Epoch;
  readonly now: number;
  readonly id: number;
}

export interface LeaseReleaseCommand {
  readonly type: "lease-release";
  readonly epoch: Epoch;
  readonly now: number;
  readonly id: number;
}

/** Raises each stored limit that is lower than the given one. Uses format 2; see `formatOf`. */
export interface RaiseLimitsCommand {
  readonly type: "raise-limits";
  readonly epoch: Epoch;
  readonly limits: OracleLimits;
}

/** Sets `OracleState.reuseMs`. Uses format 11; see `formatOf`. */
export interface SetReuseCommand {
  readonly type: "set-reuse";
  readonly epoch: Epoch;
  /** From 0 to 1000. */
  readonly reuseMs: number;
}

/** The result of executing an `OracleCommand`. */
export type OracleOutcome =
  | { readonly type: "fenced"; readonly by: Epoch }
  | { readonly type: "refused"; readonly refusal: Refusal }
  /**
   * Grants start at `floor`, and `highWater` is durable. The outcome omits the leases, because the
   * driver's view contains them as of this entry or a later one.
   */
  | { readonly type: "taken-over"; readonly floor: number; readonly highWater: number }
  | { readonly type: "advanced"; readonly highWater: number }
  | { readonly type: "expired"; readonly count: number }
  /** One outcome for each group, in order. */
  | { readonly type: "sequence"; readonly groups: readonly GroupOutcome[] }
  | { readonly type: "sequence-ready"; readonly sequence: SequenceState }
  /** The lease after the command, and a high water that is at least its bound. */
  | { readonly type: "lease"; readonly lease: Lease; readonly highWater: number }
  | { readonly type: "released" }
  /** The stored limits after the command. */
  | { readonly type: "limits-raised"; readonly limits: OracleLimits }
  | { readonly type: "reuse-set" }
  | ClaimOutcome;
