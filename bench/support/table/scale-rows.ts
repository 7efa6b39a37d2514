/** The rows that time work whose duration grows with the number of commands, and their table. */
import { formatNumber, formatRows, type Line, NOT_MEASURED } from "./results.ts";

const LABELS = { "catch-up": "Catch-up", restore: "Restore", concurrent: "Concurrent catch-up" };
/** The number of commands for each second of `--seconds`. */
const SIZES = { small: 25_000, large: 250_000 };

export const SCALE_ROWS = [
  ...(["catch-up", "restore"] as const).flatMap((work) =>
    (["small", "large"] as const).map((size) => ({
      name: `scale-${work}-${size}`,
      work,
      commandsPerSecond: SIZES[size],
    })),
  ),
  { name: "scale-concurrent", work: "concurrent" as const, commandsPerSecond: 1_500 },
];

export type ScaleRow = (typeof SCALE_ROWS)[number];

export function formatScaleTable(lines: readonly Line[]): string {
  const body = SCALE_ROWS.map(({ name, work }) => {
    const result = lines.findLast(({ line, bench }) => line === "ratio" && bench === name);
    if (result === undefined) return [LABELS[work], "", NOT_MEASURED];
    const seconds = (field: string): string => formatNumber(Number(result[field]) / 1000, 2);
    return [
      LABELS[work],
      formatNumber(Number(result["commands"]), 9),
      `${seconds("medianMs")} (${seconds("lowestMs")}–${seconds("highestMs")})`,
    ];
  });
  return formatRows(["Work", "Commands", "Seconds (range)"], body, 1);
}
