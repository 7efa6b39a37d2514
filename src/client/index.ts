export type { Epoch } from "../base/epoch.ts";
export { type ErrorCode, OracleError, type Outcome } from "../base/errors.ts";
export type { LogFields, Logger } from "../base/logger.ts";
export type { Endpoint } from "../net/endpoint.ts";
export type { Timestamp } from "../oracle/rules/timestamp.ts";
export type { CallOptions } from "./limits.ts";
export type {
  ClientCounter,
  ClientGauge,
  ClientHistogram,
  ClientMetrics,
  RetryReason,
} from "./metrics.ts";
export type { ClientOptions, ClientTls } from "./options.ts";
export { type AcquireLeaseOptions, OracleClient } from "./oracle-client.ts";
export type {
  LeaseGrant,
  SequenceBlock,
  TimeBound,
  /** @deprecated Use `TimeBound`. */
  TimeBound as Bound,
  TimestampRange,
} from "./results.ts";
export type { Leader } from "./routing/leader-cache.ts";
export type { ClaimOptions, SequenceOptions } from "./sequences/options.ts";
export * as Timestamps from "./timestamps.ts";
export type { HeldLease, WithLeaseOptions } from "./with-lease.ts";
