export { OracleError } from "../base/errors.ts";
export type { ServingState } from "./gate.ts";
export type { LogStatus } from "./log-status.ts";
export type { OracleServerOptions } from "./options.ts";
export type { CallCount, ClaimReadings, ServerReadings } from "./readings.ts";
export { type CloseOptions, type ListenOptions, OracleServer, type TlsOptions } from "./server.ts";
