/** Reads and writes `outcomes.txt`. */
import { readFileSync, writeFileSync } from "node:fs";

const FILE = new URL("outcomes.txt", import.meta.url);
const COLUMN_WIDTH = 15;
const HEADER = `# What production's callers experience when the operator of a standalone cluster makes a slip.
# operator.test.ts describes the model. Rewrite this file, and review every changed row:
#
#     UPDATE=1 npx vitest run sim/recovery/operator
#
# repeats     Callers have received a number twice.
# stops       Production does not serve at the end, or after a further restart of all nodes.
# unfinished  A step was refused, but production serves.
# ok          Every step has succeeded, and production serves.
`;

/** The outcome of each case, by its name. */
export type Outcomes = Map<string, string>;

export function readOutcomes(): Outcomes {
  const rows = readFileSync(FILE, "utf8").match(/^[a-z].*$/gm) ?? [];
  const cells = rows.map((row) => row.split(/ {2,}/));
  return new Map(cells.map((row) => [row.at(-1) ?? "", row[0] ?? ""]));
}

export function writeOutcomes(names: readonly string[], outcomes: Outcomes): void {
  const rows = names.flatMap((name) => {
    const cell = outcomes.get(name)?.padEnd(COLUMN_WIDTH);
    return cell === undefined ? [] : [`${cell}${name}\n`];
  });
  writeFileSync(FILE, `${HEADER}\n${rows.join("")}`);
}
