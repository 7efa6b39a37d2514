import type { Histogram, RecentValues } from "../../../lib/base/measures.ts";
import type { ServerReadings } from "../../rpc/readings.ts";
import type { ProcessReadings } from "../process-readings.ts";

/** The server and process readings from which metric values are computed. */
export interface Readings {
  readonly server: ServerReadings;
  readonly process: ProcessReadings;
}

/** One value of a metric that has labels. */
export interface Labelled {
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
  /** The distribution, if the metric is a histogram. `value` is then its count. */
  readonly histogram?: Histogram;
}

/** The value of a metric. `undefined` means that it does not apply to this node and is omitted. */
export type Value = number | Histogram | RecentValues | readonly Labelled[] | undefined;

/** The definition of one metric. */
export interface Series {
  readonly name: string;
  /**
   * The Prometheus type. `untyped` marks a counter whose name lacks the `_total` suffix, for
   * compatibility with the dashboards of Rust tsoracle.
   */
  readonly type: "counter" | "gauge" | "untyped" | "histogram" | "summary";
  /** A one-sentence description, including the unit. */
  readonly help: string;
  readonly labels?: readonly string[];
  readonly read: (readings: Readings) => Value;
}
