/** The types of dashboard panels, and shared query fragments. */

export interface Row {
  readonly title: string;
  readonly panels: readonly Panel[];
}

export interface Panel {
  readonly title: string;
  /** What the panel shows, its normal range, and what to do outside that range. */
  readonly description: string;
  /** `number` shows the current value. `states` shows a band per node, coloured by `states`. */
  readonly type: "number" | "lines" | "states" | "table";
  /** A Grafana unit ID. */
  readonly unit?: string;
  /** The width in grid columns, out of 24. */
  readonly width: number;
  readonly queries: readonly Query[];
  /** Colour thresholds in ascending order. The first also applies to all lower values. */
  readonly steps?: readonly Step[];
  /** The label and colour of each value. */
  readonly states?: readonly { readonly value: number; readonly text: string; color: Color }[];
  /** The largest value that can occur. */
  readonly max?: number;
  /** The text shown if there is no data. `LOG_ONLY` marks panels that need `serve paxos`. */
  readonly without?: string;
}

export interface Query {
  readonly query: string;
  readonly legend?: string;
  /** The condition under which a healthy deployment returns no data. */
  readonly emptyWhen?: string;
}

type Color = "green" | "orange" | "red" | "blue" | "text";
type Step = readonly [from: number, color: Color];

export const RATE = "[$__rate_interval]";
export const NODE = "{{instance}}";
export const PEER = "{{instance}} to node {{peer}}";
export const LOG_ONLY = "no replicated log";
/** A server on etcd or PostgreSQL has no local disk. */
export const DISK_ONLY = "state in an external store";
export const STORE_ONLY = "no external store";

/** @param by additional labels to group by, each followed by a comma. */
export function quantile(q: number, series: string, by = ""): string {
  return `histogram_quantile(${q}, sum by (${by}le) (rate(${series}_bucket${RATE})))`;
}
