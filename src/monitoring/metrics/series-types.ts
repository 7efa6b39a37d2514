import type { Histogram, RecentValues } from "../../base/measures.ts";
import type { ServerReadings } from "../../server/rpc/readings.ts";
import type { ProcessReadings } from "../process-readings.ts";

export interface Readings {
  readonly server: ServerReadings;
  readonly process: ProcessReadings;
}

export interface Labelled {
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

/** `undefined`: there is nothing to report on this node, and the series is left out. */
export type Value = number | Histogram | RecentValues | readonly Labelled[] | undefined;

export interface Series {
  readonly name: string;
  /**
   * `untyped`: a counter whose name lacks the suffix `_total`, as dashboards of tsoracle in Rust
   * expect it.
   */
  readonly type: "counter" | "gauge" | "untyped" | "histogram" | "summary";
  /** One sentence, with the unit. */
  readonly help: string;
  readonly labels?: readonly string[];
  readonly read: (readings: Readings) => Value;
}
