/** Formats the failover tables from the JSON lines of a run. */
import { FAILOVER_LABELS, FAILOVER_ROWS, HANDOVER_ROW, SIGNALS } from "./failover-rows.ts";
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

export function formatHandoverTable(lines: readonly Line[]): string {
  const own = lines.filter(
    ({ line, bench }) => line === "failovers" && bench === HANDOVER_ROW.name,
  );
  const [plain, reusing] = HANDOVER_ROW.sides.map((name) =>
    own.findLast(({ side }) => side === name),
  );
  const head = ["Client", "Default", "With reuse", "Difference"];
  if (plain === undefined || reusing === undefined) {
    return formatRows(head, [[FAILOVER_LABELS.ts, NOT_MEASURED]], 1);
  }
  const addedMs = Number(reusing["medianMs"]) - Number(plain["medianMs"]);
  const cells = [formatTimes(plain), formatTimes(reusing), formatNumber(addedMs, 9)];
  return formatRows(head, [[FAILOVER_LABELS.ts, ...cells]], 1);
}

function formatWait(summary: Line | undefined, electionTimeoutMs: number): readonly string[] {
  if (summary === undefined) return [NOT_MEASURED, ""];
  return [formatTimes(summary), (Number(summary["medianMs"]) / electionTimeoutMs).toFixed(2)];
}

function formatTimes({ medianMs, worstMs }: Line): string {
  return `${formatNumber(Number(medianMs), 9)} (${formatNumber(Number(worstMs), 9)})`;
}
