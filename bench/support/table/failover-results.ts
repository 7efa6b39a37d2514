/** Formats the failover table from the JSON lines of a run. */
import { FAILOVER_LABELS, FAILOVER_ROWS, SIGNALS } from "./failover-rows.ts";
import { formatNumber, formatRows, type Line, NOT_MEASURED } from "./results.ts";

export function formatFailoverTable(lines: readonly Line[]): string {
  const summaries = lines.filter(({ line }) => line === "failovers");
  const body = FAILOVER_ROWS.flatMap(({ name, electionTimeoutMs }) =>
    Object.entries(FAILOVER_LABELS).map(([client, label]) => [
      label,
      formatNumber(electionTimeoutMs, 9),
      ...SIGNALS.flatMap((fault) => {
        const summary = summaries.findLast(
          ({ bench, side, signal }) => bench === name && side === client && signal === fault,
        );
        return formatWait(summary, electionTimeoutMs);
      }),
    ]),
  );
  const head = ["Client", "Election timeout", ...SIGNALS.flatMap((signal) => [signal, "Ratio"])];
  return formatRows(head, body, 1);
}

function formatWait(summary: Line | undefined, electionTimeoutMs: number): readonly string[] {
  if (summary === undefined) return [NOT_MEASURED, ""];
  const medianMs = Number(summary["medianMs"]);
  return [
    `${formatNumber(medianMs, 9)} (${formatNumber(Number(summary["worstMs"]), 9)})`,
    `${(medianMs / electionTimeoutMs).toFixed(2)}`,
  ];
}
