/** Aligned columns of text. */
import { escapeControls } from "../../lib/base/control-codes.ts";

/**
 * Formats a table. If a row has fewer cells than there are titles, its last cell (usually an error
 * message) spans the remaining columns and does not affect their widths.
 */
export function formatColumns(
  titles: readonly string[],
  cells: readonly (readonly string[])[],
): readonly string[] {
  // A cell is measured as it will be printed.
  const rows = cells.map((row) => row.map(escapeControls));
  const widths = titles.map((title, at) =>
    Math.max(
      title.length,
      ...rows
        .filter((row) => row.length === titles.length || at < row.length - 1)
        .map((row) => row[at]?.length ?? 0),
    ),
  );
  return [titles, ...rows].map((row) =>
    row
      .map((cell, at) => cell.padEnd(widths[at] ?? 0))
      .join("  ")
      .trimEnd(),
  );
}
