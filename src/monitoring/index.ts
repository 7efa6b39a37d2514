/**
 * Metrics of a server for Prometheus, in a registry of `prom-client` or on an HTTP port with health
 * checks and a status page. `server.readings()` has the same numbers without them.
 */

export type { Histogram, RecentValues } from "../base/measures.ts";
export type { ServerReadings } from "../server/rpc/readings.ts";
export type { OracleServer } from "../server/server.ts";
export type { MetricsRegistry } from "./metrics/prometheus.ts";
export { type MetricsOptions, registerMetrics } from "./metrics/prometheus.ts";
export {
  type Labelled,
  METRICS,
  /** @deprecated Use `METRICS`. */
  METRICS as SERIES,
  type Readings,
  type Series,
  type Value,
} from "./metrics/series.ts";
export type { MonitoringPort, PortOptions } from "./port.ts";
export { type MonitoringOptions, type ServedRegistry, serveMonitoring } from "./port.ts";
export type { ProcessReadings } from "./process-readings.ts";
