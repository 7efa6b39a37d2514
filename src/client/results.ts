import type { Epoch } from "../base/epoch.ts";
import type { Timestamp } from "../oracle/rules/timestamp.ts";

/** A range of `count` consecutive timestamps that starts at `first`. */
export interface TimestampRange {
  readonly first: Timestamp;
  readonly count: number;
  /** The epoch of the leader that granted the timestamps. */
  readonly epoch: Epoch;
}

/** The sequence values allocated to the caller: `[start, start + count)`. */
export interface SequenceBlock {
  readonly key: string;
  readonly start: bigint;
  readonly count: number;
  /** The epoch of the leader that granted the block. */
  readonly epoch: Epoch;
}

/** A point on the servers' timeline. */
export interface TimeBound {
  /** The time, in ms since the Unix epoch. */
  readonly physicalMs: number;
  /** The epoch of the leader that responded. */
  readonly epoch: Epoch;
}

/** A lease as the server recorded it. */
export interface LeaseGrant {
  readonly id: bigint;
  /** The holder may stamp records up to this time, in ms since the Unix epoch. */
  readonly upperBoundMs: number;
  /** When the lease expires unless renewed, by the servers' clock, in ms since the Unix epoch. */
  readonly expiresAtMs: number;
  /** The epoch of the leader that responded. */
  readonly epoch: Epoch;
}
