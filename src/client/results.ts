import type { Epoch } from "../lib/base/epoch.ts";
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
  /**
   * A durable limit, in ms since the Unix epoch: after a restart or a leader change, all timestamps
   * are above it. It is in the future, so do not use it as the time of a record; use `getTs`.
   */
  readonly upperBoundMs: number;
  /** When the lease expires unless renewed, by the servers' clock, in ms since the Unix epoch. */
  readonly expiresAtMs: number;
  /** The epoch of the leader that responded. */
  readonly epoch: Epoch;
}

/** A stored sequence. It has allocated every value in `[first, next)` exactly once. */
export interface SequenceInfo {
  readonly key: string;
  readonly first: bigint;
  readonly next: bigint;
}

/** A stored claim, and the values that it received: `[first, first + count)`. */
export interface ClaimInfo {
  readonly claim: string;
  readonly first: bigint;
  readonly count: number;
}

/** A stored lease that has not expired. */
export interface LeaseInfo {
  readonly id: bigint;
  /** The holder, decoded as UTF-8. Invalid bytes become U+FFFD. */
  readonly holder: string;
  readonly holderBytes: Uint8Array;
  readonly holderEpoch: bigint;
  /** How long the lease lasts after each renewal, in ms. */
  readonly ttlMs: number;
  /** See `LeaseGrant.upperBoundMs`. */
  readonly upperBoundMs: number;
  /** When the lease expires unless renewed, by the leader's clock, in ms since the Unix epoch. */
  readonly expiresAtMs: number;
  /** Whether a higher holder epoch has taken over, so that the lease cannot be renewed. */
  readonly isSuperseded: boolean;
}
