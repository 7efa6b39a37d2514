/** The commands of the oracle's state machine, their outcomes, and the reasons for refusals. */
import type { Epoch } from "../../base/epoch.ts";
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
  | ClaimCommand;

/** Raises the fence and gives the new leader its first window. */
export interface TakeOverCommand {
  readonly type: "take-over";
  readonly epoch: Epoch;
  /** The leader's clock, ms since 1970. */
  readonly now: number;
  /** How far the first window reaches beyond its first timestamp, ms. */
  readonly failoverAdvanceMs: number;
  /**
   * A clock further than this beyond the high water, and beyond the recorded clock, is refused:
   * using it would skip the timestamps between them for good.
   */
  readonly maxClockJumpMs: number;
  /**
   * Those on record; any others are refused. The first take-over sets them.
   */
  readonly limits: OracleLimits;
}

/** Raises the high water to at least `atLeast`. */
export interface AdvanceCommand {
  readonly type: "advance";
  readonly epoch: Epoch;
  readonly now: number;
  readonly atLeast: number;
}

/** Drops expired leases. Until it is applied they still hold the safe frontier back. */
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

/** Sets the first value of a sequence that has not granted any yet. */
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

/**
 * Raises each limit on record that is lower than the one given here. Format 2: see `formatOf`.
 */
export interface RaiseLimitsCommand {
  readonly type: "raise-limits";
  readonly epoch: Epoch;
  readonly limits: OracleLimits;
}

export type OracleOutcome =
  | { readonly type: "fenced"; readonly by: Epoch }
  | { readonly type: "refused"; readonly refusal: Refusal }
  /**
   * Grants begin at `floor`; `highWater` is durable. The leases are not repeated here: the driver's
   * view has them as of this entry or a later one.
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
  /** The limits on record after the command. */
  | { readonly type: "limits-raised"; readonly limits: OracleLimits }
  | ClaimOutcome;
