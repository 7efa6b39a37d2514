/**
 * Simulates the whole life of an application, and prints how often each action occurred, and how
 * often it was followed by each other action in the same life, and how many lives reached each
 * mark. Exits with 1 if a seed fails.
 *
 *     npm run life -- [--from SEED] [--seeds N] [--seconds N] [--restores]
 *
 * With `--restores`, each life consists of restores.
 */
import { parseArgs } from "node:util";
import { MARKS } from "../../test/support/life/marks.ts";
import {
  ACTION_NAMES,
  drawActions,
  drawRestores,
  simulateLife,
} from "../../test/support/life/simulation.ts";
import { numberOption } from "./sim/options.ts";

const { values } = parseArgs({
  options: {
    from: { type: "string", default: "1" },
    seeds: { type: "string", default: "100" },
    seconds: { type: "string", default: "Infinity" },
    restores: { type: "boolean", default: false },
  },
});
const from = numberOption("from", values.from);
const before = from + numberOption("seeds", values.seeds);
const endsAt = performance.now() + 1_000 * numberOption("seconds", values.seconds);
const counts = new Map<string, number>();
const count = (key: string) => counts.set(key, (counts.get(key) ?? 0) + 1);

let failures = 0;
let seed = from;
for (; seed < before && performance.now() < endsAt; seed++) {
  const actions = values.restores ? drawRestores(seed) : drawActions(seed);
  try {
    for (const mark of (await simulateLife(seed, actions)).reached) count(mark);
  } catch (error) {
    failures += 1;
    console.error(before === from + 1 ? error : String(error));
    continue;
  }
  for (const [at, action] of actions.entries()) {
    count(action);
    for (const later of actions.slice(at + 1)) count(`${action}/${later}`);
  }
}

printRow("action, then action no.", ["all", ...ACTION_NAMES.keys()]);
for (const [at, action] of ACTION_NAMES.entries()) {
  const keys = [action, ...ACTION_NAMES.map((later) => `${action}/${later}`)];
  printRow(
    `${String(at).padStart(2)} ${action}`,
    keys.map((key) => counts.get(key) ?? 0),
  );
}
for (const mark of MARKS) console.log(`${String(counts.get(mark) ?? 0).padStart(5)} ${mark}`);
console.log(`seeds ${from} to ${seed - 1}: ${failures} failed`);
process.exitCode = failures === 0 ? 0 : 1;

function printRow(title: string, cells: readonly (string | number)[]): void {
  console.log(title.padEnd(24) + cells.map((cell) => String(cell).padStart(5)).join(""));
}
