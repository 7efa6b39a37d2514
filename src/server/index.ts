export type { Epoch } from "../base/epoch.ts";
export { OracleError } from "../base/errors.ts";
export type { Logger } from "../base/logger.ts";
export type { DiskReadings, Histogram, LogReadings, RecentValues } from "../base/measures.ts";
export type { ConsensusDriver, ServedLeadership } from "../oracle/driver.ts";
export type { GivenLimits } from "../oracle/rules/limits.ts";
export type { StoreStatus } from "../oracle/store-status.ts";
export type { ServingState } from "./leader/gate.ts";
export type { ClaimReadings, RequestCounts, ServerReadings } from "./rpc/readings.ts";
export { type CloseOptions, type ListenOptions, OracleServer, type TlsOptions } from "./server.ts";
export type { Hint } from "./shared/answer.ts";
export type {
  LogMemberStatus,
  LogPeerStatus,
  LogStatus,
  LogWorkStatus,
} from "./shared/log-status.ts";
export type { CallCount, Counters, ExtensionsIgnored } from "./shared/measures.ts";
export type { OracleServerOptions, ServerClaimOptions } from "./shared/options.ts";
