/** The rows with a fixed arrival rate, in the order in which they are measured and shown. */
import type { SideName } from "./rows.ts";

export interface LatencyRow {
  readonly name: string;
  readonly call: "invoice" | "put";
  readonly perSecond: number;
  /** Between the nodes, in each direction. */
  readonly delayMs: number;
  /** The duration of one measurement, as a multiple of `--seconds`. */
  readonly length: number;
  /**
   * Whether every application side meets exactly one snapshot. Sides take turns on one cluster, so
   * its schedule would otherwise decide the 99th percentile of whichever side was running.
   */
  readonly hasOneSnapshot: boolean;
  /** The other system comes first. */
  readonly sides: readonly SideName[];
}

/** The usual duration of one measurement, as a multiple of `--seconds`. */
export const LATENCY_LENGTH = 2;
/**
 * The duration in a long row, which adds up to a minute per side by default. At the low rate, one
 * full garbage collection can decide the 99th percentile of a shorter run.
 */
const LONG_LENGTH = 10;
const LOW_RATE = 200;
export const DELAYS_MS = [0, 10];
export const RATES = [LOW_RATE, 2_000];

export const SIDE_LABELS: Readonly<Partial<Record<SideName, string>>> = {
  "replicated/invoice": "PostgreSQL",
  "etcd/put": "etcd",
  "archived/leader-invoice": "On the leader",
  "app/leader-put": "On the leader",
  "large-heap/leader-put": "With the heap flag",
  "paxos/seq": "`getSeq`",
  "archived/follower-invoice": "On a follower",
  "archived/connect-invoice": "Through `connect`",
};

/** Puts on a million rows, before, during and after a snapshot of the leader. */
export const SNAPSHOT_ROW = { name: "latency-snapshot", rows: 1_000_000, perSecond: 1_000 };

export const LATENCY_ROWS: readonly LatencyRow[] = DELAYS_MS.flatMap((delayMs) => [
  ...RATES.map((perSecond) => {
    const sides: SideName[] = [
      "replicated/invoice",
      "archived/leader-invoice",
      "archived/follower-invoice",
    ];
    if (perSecond === LOW_RATE) sides.push("archived/connect-invoice");
    return createRow("invoice", delayMs, perSecond, sides);
  }),
  ...RATES.map((perSecond) => {
    const sides: SideName[] = ["etcd/put", "app/leader-put"];
    // `startSystem` cannot add a delay between the nodes of `paxos`.
    if (perSecond === LOW_RATE && delayMs === 0) sides.push("large-heap/leader-put", "paxos/seq");
    return createRow("put", delayMs, perSecond, sides);
  }),
]);

function createRow(
  call: LatencyRow["call"],
  delayMs: number,
  perSecond: number,
  sides: readonly SideName[],
): LatencyRow {
  const name = `latency-${call}-${delayMs}ms-${perSecond}`;
  const length = perSecond === LOW_RATE ? LONG_LENGTH : LATENCY_LENGTH;
  const hasOneSnapshot = call === "invoice" && perSecond !== LOW_RATE;
  return { name, call, perSecond, delayMs, length, hasOneSnapshot, sides };
}
