/** Reads the JSON lines of a run, and formats them as the tables of the benchmark page. */
import type { Floor } from "../floor.ts";
import type { Comparison, Row } from "./rows.ts";

export type Line = Readonly<Record<string, unknown>>;

export const NOT_MEASURED = "not measured";

/** Ignores lines that are not JSON. If a row was measured twice, the later result counts. */
export function parseLines(text: string): readonly Line[] {
  return text
    .split("\n")
    .filter((line) => line.startsWith("{"))
    .map((line): Line => JSON.parse(line));
}

export function formatComparison({ sides, rows }: Comparison, lines: readonly Line[]): string {
  const head = ["Call", "Callers", ...sides, "Ratio (range)"];
  const hasFloor = rows.some(({ callers, floor }) => callers === 1 && floor !== undefined);
  if (hasFloor) head.push("Time (floor)");
  const body = rows.map((row) => formatCells(row, lines));
  return formatRows(head, body, 1);
}

/** @param textColumns how many columns are aligned left. Short rows are filled with empty cells. */
export function formatRows(
  head: readonly string[],
  body: readonly (readonly string[])[],
  textColumns = 0,
): string {
  const format = (cells: readonly string[]): string =>
    `| ${head.map((_, index) => cells[index] ?? "").join(" | ")} |`;
  const rule = `|${"---|".repeat(textColumns)}${"--:|".repeat(head.length - textColumns)}`;
  return [format(head), rule, ...body.map(format)].join("\n");
}

export function formatNumber(value: number, digits: number): string {
  return value.toLocaleString("en-GB", { maximumSignificantDigits: digits });
}

/** Returns the numbers in a cell, in order. */
export function parseNumbers(cell = ""): readonly number[] {
  return (cell.match(/\d[\d,.]*/g) ?? []).map((each) => Number(each.replaceAll(",", "")));
}

export function formatRatio(ratio: number): string {
  return ratio < 9.95 ? ratio.toFixed(ratio < 0.995 ? 2 : 1) : formatNumber(ratio, 2);
}

function formatCells(row: Row, lines: readonly Line[]): readonly string[] {
  const head = [row.label, formatNumber(row.callers, 9)];
  const own = lines.filter(({ bench }) => bench === row.name);
  const ratios = own.findLast(({ line }) => line === "ratio");
  if (ratios === undefined) return [...head, "", "", NOT_MEASURED];
  const findRate = (name: string): number => {
    const median = own.findLast(({ line, side }) => line === "median" && side === name) ?? {};
    return Number(Object.entries(median).find(([key]) => key.endsWith("PerSecond"))?.[1]);
  };
  const show = (field: string): string => formatRatio(Number(ratios[field]));
  const cells = [
    ...head,
    formatNumber(findRate(row.other), 3),
    formatNumber(findRate(row.ours), 3),
    `${show("perSecond")} (${show("lowest")}–${show("highest")})`,
  ];
  if (row.callers > 1 || row.floor === undefined) return cells;
  const floor = `${formatTime(1 / findRate("floor"))}\u00a0${formatFloor(row.floor)}`;
  return [...cells, `${formatTime(1 / findRate(row.ours))} (${floor})`];
}

/** The space does not break. */
function formatTime(seconds: number): string {
  return `${formatNumber(seconds * 1e6, seconds < 1e-4 ? 2 : 3)}\u00a0µs`;
}

function formatFloor({ echoes, hasFlush }: Floor): string {
  return `${"E".repeat(echoes)}${hasFlush ? "F" : ""}`;
}
