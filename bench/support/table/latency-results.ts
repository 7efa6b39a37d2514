/** Formats the rows with a fixed arrival rate, from the JSON lines of a run. */
import { LATENCY_ROWS, type LatencyRow, SIDE_LABELS, SNAPSHOT_ROW } from "./latency-rows.ts";
import { formatNumber, formatRows, type Line, NOT_MEASURED } from "./results.ts";

interface Latency {
  readonly calls: number;
  readonly completedPerSecond: number;
  readonly p50Us: number;
  readonly p99Us: number;
}

/** A side that completes less than this share of the calls has a queue that keeps growing. */
const KEEPING_UP = 0.85;

function findLatency(lines: readonly Line[], bench: string, side: string): Latency | undefined {
  const found = lines.findLast(
    (each) => each["line"] === "latency" && each["bench"] === bench && each["side"] === side,
  );
  return found as Latency | undefined;
}

/** At a low rate, the count of calls varies by chance, so the wait must be long too. */
function isOverloaded({ perSecond }: LatencyRow, latency: Latency): boolean {
  return latency.completedPerSecond < KEEPING_UP * perSecond && latency.p50Us > 100_000;
}

export function formatLatencyTable(lines: readonly Line[], call: LatencyRow["call"]): string {
  const rows = LATENCY_ROWS.filter((row) => row.call === call);
  const sides = [...new Set(rows.flatMap((row) => row.sides))];
  const body = rows.map((row) => [
    `${row.delayMs} ms`,
    formatNumber(row.perSecond, 9),
    ...sides.map((side) => {
      if (!row.sides.includes(side)) return "";
      const latency = findLatency(lines, row.name, side);
      if (latency === undefined || !isOverloaded(row, latency)) return formatPercentiles(latency);
      return `overloaded at ${formatNumber(latency.completedPerSecond, 2)}/s`;
    }),
  ]);
  return formatRows(
    ["Delay", "Per second", ...sides.map((side) => SIDE_LABELS[side] ?? side)],
    body,
  );
}

export function formatSnapshotTable(lines: readonly Line[]): string {
  const cells = ["outside", "during"].map((side) =>
    formatPercentiles(findLatency(lines, SNAPSHOT_ROW.name, side)),
  );
  return formatRows(
    ["Per second", "Before and after the snapshot", "During the snapshot"],
    [[formatNumber(SNAPSHOT_ROW.perSecond, 9), ...cells]],
  );
}

function formatPercentiles(latency: Latency | undefined): string {
  if (latency === undefined) return NOT_MEASURED;
  const { p50Us, p99Us } = latency;
  return [p50Us, p99Us].map((us) => formatNumber(us / 1_000, 2)).join("\u00a0/\u00a0");
}
