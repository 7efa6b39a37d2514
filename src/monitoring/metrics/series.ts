/**
 * The one table of metrics. The port, the dashboard, the alert rules and the manual are made from
 * it. A name, once released, keeps its meaning: dashboards and alerts of users depend on it.
 */
import { LOG_SERIES } from "./log-series.ts";
import { ORIGINAL_SERIES } from "./original-series.ts";
import { PROCESS_SERIES } from "./process-series.ts";
import type { Series } from "./series-types.ts";
import { SERVER_SERIES } from "./server-series.ts";
import { STORE_SERIES } from "./store-series.ts";

export type { Labelled, Readings, Series, Value } from "./series-types.ts";

export const METRICS: readonly Series[] = [
  ...SERVER_SERIES,
  ...LOG_SERIES,
  ...STORE_SERIES,
  ...ORIGINAL_SERIES,
  ...PROCESS_SERIES,
];
