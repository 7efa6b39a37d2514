/**
 * Metrics of a server for Prometheus, in a registry of `prom-client` or on an HTTP port with health
 * checks and a status page. `server.readings()` has the same numbers without them.
 */

export { type MetricsOptions, registerMetrics } from "./metrics/prometheus.ts";
export { type Labelled, type Readings, SERIES, type Series, type Value } from "./metrics/series.ts";
export { type MonitoringOptions, type ServedRegistry, serveMonitoring } from "./port.ts";
