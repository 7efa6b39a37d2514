import type { Epoch } from "../base/epoch.ts";
import type { Timestamp } from "../oracle/rules/timestamp.ts";

/** `count` consecutive timestamps: `first`, `first + 1n`, ... */
export interface TimestampRange {
  readonly first: Timestamp;
  readonly count: number;
  /** Epoch of the leader that granted them. */
  readonly epoch: Epoch;
}

/** Values of a sequence that belong to the caller: `[start, start + count)`. */
export interface SequenceBlock {
  readonly key: string;
  readonly start: bigint;
  readonly count: number;
  /** Epoch of the leader that granted them. */
  readonly epoch: Epoch;
}

/** A point on the servers' timeline. */
export interface TimeBound {
  /** ms since 1970. */
  readonly physicalMs: number;
  /** Epoch of the leader that answered. */
  readonly epoch: Epoch;
}

/** A lease as the server recorded it. */
export interface LeaseGrant {
  readonly id: bigint;
  /** The holder may stamp records up to this time, ms since 1970. */
  readonly upperBoundMs: number;
  /** When the lease ends unless it is renewed, by the servers' clock, ms since 1970. */
  readonly expiresAtMs: number;
  /** Epoch of the leader that answered. */
  readonly epoch: Epoch;
}
