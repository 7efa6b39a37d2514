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
}

/** The duration of one measurement, as a multiple of `--seconds`. */
export const LATENCY_LENGTH = 2;
export const DELAYS_MS = [0, 10];
export const RATES = [200, 2_000];

export const SIDE_LABELS: Readonly<Partial<Record<SideName, string>>> = {
  "replicated/invoice": "PostgreSQL",
  "etcd/put": "etcd",
  "archived/leader-invoice": "On the leader",
  "app/leader-put": "On the leader",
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
    if (perSecond === 200) sides.push("archived/connect-invoice");
    return createRow("invoice", delayMs, perSecond, sides);
  }),
  ...RATES.map((perSecond) => createRow("put", delayMs, perSecond, ["etcd/put", "app/leader-put"])),
]);

function createRow(
  call: LatencyRow["call"],
  delayMs: number,
  perSecond: number,
  sides: readonly SideName[],
): LatencyRow {
  const name = `latency-${call}-${delayMs}ms-${perSecond}`;
  return { name, call, perSecond, delayMs, sides };
}
