/** Reads the JSON lines of a run, and formats them as the table of the benchmark page. */
import type { Floor } from "../floor.ts";
import { ROWS, type Row } from "./rows.ts";

export interface Figures {
  readonly otherPerSecond: number;
  readonly oursPerSecond: number;
  readonly floorPerSecond: number;
  /** The median, the lowest and the highest of the per-round ratios. */
  readonly ratio: number;
  readonly lowest: number;
  readonly highest: number;
}

export interface Result {
  readonly row: Row;
  /** Undefined if the row was not measured. */
  readonly figures: Figures | undefined;
}

export type Line = Readonly<Record<string, unknown>>;

/** Ignores lines that are not JSON. If a row was measured twice, the later result counts. */
export function parseLines(text: string): readonly Line[] {
  return text
    .split("\n")
    .filter((line) => line.startsWith("{"))
    .map((line): Line => JSON.parse(line));
}

export function resultsOf(lines: readonly Line[]): readonly Result[] {
  return ROWS.map((row) => {
    const own = lines.filter(({ bench }) => bench === row.name).reverse();
    const ratio = own.find(({ line }) => line === "ratio");
    if (ratio === undefined) return { row, figures: undefined };
    const rateOf = (name: string): number => {
      const median = own.find(({ line, side }) => line === "median" && side === name) ?? {};
      return Number(Object.entries(median).find(([key]) => key.endsWith("PerSecond"))?.[1]);
    };
    const figures = {
      otherPerSecond: rateOf(row.other),
      oursPerSecond: rateOf(row.ours),
      floorPerSecond: rateOf("floor"),
      ratio: Number(ratio["perSecond"]),
      lowest: Number(ratio["lowest"]),
      highest: Number(ratio["highest"]),
    };
    return { row, figures };
  });
}

export function formatConditions(lines: readonly Line[]): string {
  const { date, cores, cpu, node, rounds, seconds } =
    lines.find(({ line }) => line === "machine") ?? {};
  return (
    `Measured on ${date} with Node ${node}, on ${cores} cores (${cpu}),\n` +
    `in ${rounds} rounds of ${seconds} s per side.`
  );
}

export function formatTable(results: readonly Result[]): string {
  const rows = results.flatMap((result, index) => [
    ...(startsGroup(results, index) ? [[`**${result.row.group}**`, "", "", "", "", "", ""]] : []),
    cellsOf(result),
  ]);
  return [
    "| Call | Callers | Other, per second | tsoracle, per second | Ratio (range) | Time per call | Floor |",
    "|---|--:|--:|--:|--:|--:|--:|",
    ...rows.map((cells) => `| ${cells.join(" | ")} |`),
  ].join("\n");
}

export function startsGroup(results: readonly Result[], index: number): boolean {
  return results[index]?.row.group !== results[index - 1]?.row.group;
}

export function formatNumber(value: number, digits: number): string {
  return value.toLocaleString("en-GB", { maximumSignificantDigits: digits });
}

export function formatRatio(ratio: number): string {
  return ratio < 9.95 ? ratio.toFixed(ratio < 0.995 ? 2 : 1) : formatNumber(ratio, 2);
}

function cellsOf({ row, figures }: Result): readonly string[] {
  const head = [row.label, formatNumber(row.callers, 9)];
  if (figures === undefined) return [...head, "", "", "not measured", "", ""];
  const { otherPerSecond, oursPerSecond, floorPerSecond, ratio, lowest, highest } = figures;
  return [
    ...head,
    formatNumber(otherPerSecond, 3),
    formatNumber(oursPerSecond, 3),
    `**${formatRatio(ratio)}** (${formatRatio(lowest)}–${formatRatio(highest)})`,
    formatTime(row.callers / oursPerSecond),
    `${formatTime(1 / floorPerSecond)} (${formatFloor(row.floor)})`,
  ];
}

/** The space does not break. */
function formatTime(seconds: number): string {
  return `${formatNumber(seconds * 1e6, seconds < 1e-4 ? 2 : 3)}\u00a0µs`;
}

function formatFloor({ echoes, hasFlush }: Floor): string {
  return `${"E".repeat(echoes)}${hasFlush ? "F" : ""}`;
}
