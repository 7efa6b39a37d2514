/** @returns the `share` quantile of the sorted values, or 0 if there are no values */
export function quantile(sorted: readonly number[], share: number): number {
  return sorted[Math.min(sorted.length - 1, Math.floor(share * sorted.length))] ?? 0;
}

/** Formats a table with one row per statistic, which shows its distribution over the runs. */
export function distributionTable(
  figures: Iterable<readonly [name: string, values: readonly number[]]>,
): string {
  const line = (name: string, cells: readonly (string | number)[]): string =>
    `  ${name.padEnd(14)}${cells.map((cell) => String(cell).padStart(11)).join("")}`;
  const rows = Array.from(figures, ([name, values]) => {
    const sorted = values.toSorted((a, b) => a - b);
    return line(
      name,
      [0, 0.5, 0.99, 1].map((share) => Math.round(quantile(sorted, share) * 10) / 10),
    );
  });
  return [line("in a run", ["least", "median", "p99", "most"]), ...rows].join("\n");
}
