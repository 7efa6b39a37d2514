/** Reads and writes `test/sim/paxos/recovery-times.txt`. */
import { readFileSync, writeFileSync } from "node:fs";
import { CONDITIONS } from "./conditions.ts";
import { LIMIT_MS } from "./figures.ts";

export const SEEDS = [1, 2, 3];

const FILE = new URL("../../sim/paxos/recovery-times.txt", import.meta.url);
const HEADER = [
  '# Virtual seconds. See "Recovery times" in docs/internals/testing.md.',
  formatRow(
    "# condition",
    "voters",
    "figure",
    SEEDS.map((seed) => `seed ${seed}`),
  ),
];

/** @returns for the name of each condition, the figure of each seed in ms */
export function readTable(): Map<string, readonly number[]> {
  const table = new Map<string, readonly number[]>();
  for (const line of readFileSync(FILE, "utf8").split(/\r?\n/)) {
    if (line === "" || line.startsWith("#")) continue;
    const [name = "", _voters, _label, ...cells] = line.split(/ {2,}/);
    table.set(name, cells.map(parseCell));
  }
  return table;
}

/** Stores one row, and keeps the rows of the other conditions that still exist. */
export function writeRow(condition: string, figuresMs: readonly number[]): void {
  const table = readTable().set(condition, figuresMs);
  const rows = CONDITIONS.flatMap(({ name, voters, figure, limitMs = LIMIT_MS }) => {
    const cells = table.get(name)?.map((ms) => formatCell(ms, limitMs));
    return cells === undefined ? [] : [formatRow(name, String(voters), figure.label, cells)];
  });
  writeFileSync(FILE, `${[...HEADER, ...rows].join("\n")}\n`);
}

function formatRow(name: string, voters: string, label: string, cells: readonly string[]): string {
  const figures = cells.map((cell) => cell.padStart(7));
  return [name.padEnd(30), voters.padEnd(6), label.padEnd(14), ...figures].join("  ");
}

function formatCell(ms: number, limitMs: number): string {
  return `${ms >= limitMs ? ">" : ""}${ms / 1_000}`;
}

function parseCell(cell: string): number {
  return Math.round(Number(cell.replace(">", "")) * 1_000);
}
