/**
 * The dashboard rows, from overall health down to individual processes. The queries have no job or
 * instance matchers, because the dashboard adds those of the selected cluster and nodes.
 */
import { access } from "./panels/access.ts";
import { application } from "./panels/application.ts";
import { latency, load } from "./panels/callers.ts";
import { healthy } from "./panels/health.ts";
import { disk, log, processes } from "./panels/nodes.ts";
import type { Row } from "./panels/panel.ts";
import { store } from "./panels/store.ts";

export const ROWS: readonly Row[] = [
  healthy,
  load,
  latency,
  application,
  access,
  log,
  store,
  disk,
  processes,
];
