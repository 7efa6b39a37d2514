export { OracleError } from "../base/errors.ts";
export type { ServingState } from "./leader/gate.ts";
export type { ClaimReadings, ServerReadings } from "./rpc/readings.ts";
export { type CloseOptions, type ListenOptions, OracleServer, type TlsOptions } from "./server.ts";
export type { LogStatus } from "./shared/log-status.ts";
export type { CallCount } from "./shared/measures.ts";
export type { OracleServerOptions } from "./shared/options.ts";
