/**
 * The single table of metrics, from which the HTTP output, the dashboard, the alert rules and the
 * manual are generated. A released name must keep its meaning, because users' dashboards and alerts
 * depend on it.
 */
import { ARCHIVE_SERIES } from "./archive-series.ts";
import { LOG_SERIES } from "./log-series.ts";
import { MACHINE_SERIES } from "./machine-series.ts";
import { PROCESS_SERIES } from "./process-series.ts";
import { RUST_SERIES } from "./rust-series.ts";
import type { Series } from "./series-types.ts";
import { SERVER_SERIES } from "./server-series.ts";
import { STORE_SERIES } from "./store-series.ts";

export type { Labelled, Readings, Series, Value } from "./series-types.ts";

/** The definitions of all metrics that a server exports. */
export const METRICS: readonly Series[] = [
  ...SERVER_SERIES,
  ...LOG_SERIES,
  ...MACHINE_SERIES,
  ...ARCHIVE_SERIES,
  ...STORE_SERIES,
  ...RUST_SERIES,
  ...PROCESS_SERIES,
];
