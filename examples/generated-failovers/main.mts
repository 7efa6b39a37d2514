/**
 * A fast-check property: a defined machine keeps its invariant while nodes fail and callers repeat
 * their calls. To test your own machine, replace `machine.mts` and `rules.mts`. See `README.md`.
 *
 *     npx tsx examples/generated-failovers/main.mts
 *     SEED=7 RUNS=200 npx tsx examples/generated-failovers/main.mts
 */
import { createLoader } from "./property/loader.mts";
import { formatFailure, formatSuccess } from "./property/report.mts";
import { replay, search } from "./property/search.mts";
import { inputs, invariant } from "./rules.mts";

const loadMachine = createLoader(new URL("./machine.mts", import.meta.url));
const subject = { loadMachine, inputs, invariant };
const seed = readInteger("SEED", 1, 0);
const runs = readInteger("RUNS", 20, 1);
const shrinkSeconds = readInteger("SHRINK_SECONDS", 30, 0);
const selection = process.env["REPLAY"];

const outcome = selection
  ? await replay(subject, seed, selection)
  : await search(subject, { seed, runs, shrinkSeconds });

if (outcome.status === "passed") {
  // A replayed case need not contain every command.
  const commands = selection ? [] : Object.keys(loadMachine().commands);
  console.log(formatSuccess(outcome, commands));
} else {
  console.error(formatFailure(outcome, seed));
  process.exitCode = 1;
}

function readInteger(name: string, byDefault: number, lowest: number): number {
  const value = Number(process.env[name] || byDefault);
  if (Number.isSafeInteger(value) && value >= lowest) return value;
  throw new Error(`${name} is ${process.env[name]}, but must be an integer of at least ${lowest}`);
}
