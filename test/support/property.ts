import fc from "fast-check";
import { test } from "vitest";
import { isQuick } from "./seeds.ts";

const [only = "", seed = "", path = ""] = (process.env["REPLAY"] ?? "").split("|");
const RUNS = process.env["RUNS"] || (isQuick ? "quick" : "full");
const FIRST_SEED = process.env["SEED"] || (RUNS === "quick" ? "1" : undefined);
/** The time that an interrupted property has to finish its current case and report, in ms. */
const REPORT_MS = 30_000;

/** The options that make `npm run properties` select a test. `property` sets them. */
export const PROPERTY = { tags: ["property"] };

/**
 * Defines a test that checks a property on `runs` generated cases. `RUNS` and `SEED` change their
 * number and their seed, as docs/internals/testing.md describes. A failure prints how to see it
 * again: `REPLAY='name|seed|path'` runs that one case and skips the other properties.
 */
export function property<Ts>(
  name: string,
  check: fc.IProperty<Ts> | fc.IAsyncProperty<Ts>,
  { runs = 100, timeoutMs = 180_000 } = {},
): void {
  const numRuns = countRuns(runs);
  // The time limit only catches hangs, so it grows with the number of runs.
  const limitMs = timeoutMs * Math.max(1, numRuns / runs);
  const options = { ...PROPERTY, timeout: limitMs + REPORT_MS };
  test.skipIf(only !== "" && only !== name)(name, options, async ({ task }) => {
    const replay = only === "" ? {} : { seed: Number(seed), path, endOnFailure: true };
    // The runner's timeout would report neither the seed nor a failure that is still being shrunk.
    const plugins = [fc.interruptAfterTimeLimit(limitMs, { failOnInterrupt: true })];
    const r = await fc.check(check, {
      numRuns,
      plugins,
      ...(FIRST_SEED === undefined ? {} : { seed: Number(FIRST_SEED) }),
      ...replay,
    });
    if (r.failed) {
      const quoted = `${name}|${r.seed}|${r.counterexamplePath ?? ""}`.replaceAll("'", `'\\''`);
      const message = `${fc.defaultReportMessage(r)}\nagain: REPLAY='${quoted}' npm run properties -- ${task.file.name}`;
      throw new Error(message, { cause: r.errorInstance });
    }
  });
}

function countRuns(runs: number): number {
  if (RUNS === "full") return runs;
  if (RUNS === "quick") return Math.min(25, Math.ceil(runs / 4));
  if (/^[1-9]\d*$/.test(RUNS)) return Number(RUNS);
  throw new Error(`RUNS is "${RUNS}", but must be "quick", "full" or a positive integer`);
}
