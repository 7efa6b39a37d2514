/** The rows with a fixed arrival rate, in the order in which they are measured and shown. */
import type { SideName } from "./rows.ts";

export interface LatencyRow {
  readonly name: string;
  readonly call: "invoice" | "put";
  readonly perSecond: number;
  /** Between the nodes, in each direction. */
  readonly delayMs: number;
  /** The other system comes first. */
  readonly sides: readonly SideName[];
  /** The duration of one measurement, as a multiple of `--seconds`. */
  readonly length: number;
}

export const DELAYS_MS = [0, 1, 10];
export const RATES = [10, 200, 2_000];

export const SIDE_LABELS: Readonly<Partial<Record<SideName, string>>> = {
  "replicated/invoice": "PostgreSQL",
  "etcd/put": "etcd",
  "app/leader-invoice": "On the leader",
  "app/leader-put": "On the leader",
  "app/follower-invoice": "On a follower",
  "app/follower-put": "On a follower",
  "app/connect-invoice": "Through `connect`",
};

/** Puts on a million rows, before, during and after a snapshot of the leader. */
export const SNAPSHOT_ROW = { name: "latency-snapshot", rows: 1_000_000, perSecond: 1_000 };

export const LATENCY_ROWS: readonly LatencyRow[] = DELAYS_MS.flatMap((delayMs) => [
  ...RATES.map((perSecond) => {
    const sides: SideName[] = ["replicated/invoice", "app/leader-invoice", "app/follower-invoice"];
    if (perSecond === 200) sides.push("app/connect-invoice");
    return createRow("invoice", delayMs, perSecond, sides);
  }),
  ...RATES.slice(1).map((perSecond) =>
    createRow("put", delayMs, perSecond, ["etcd/put", "app/leader-put"]),
  ),
]);

function createRow(
  call: LatencyRow["call"],
  delayMs: number,
  perSecond: number,
  sides: readonly SideName[],
): LatencyRow {
  const name = `latency-${call}-${delayMs}ms-${perSecond}`;
  const length = Math.max(2, Math.min(7, 600 / perSecond));
  return { name, call, perSecond, delayMs, sides, length };
}
