/** Aligned columns of text. */

/**
 * The last cell of a row with fewer cells than there are titles runs across the other columns, and
 * does not widen them: it says why there is nothing else.
 */
export function aligned(
  titles: readonly string[],
  rows: readonly (readonly string[])[],
): readonly string[] {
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
