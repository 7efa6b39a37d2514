import fc from "fast-check";
import { test } from "vitest";
import { isQuick, SEEDED } from "./seeds.ts";

const [only = "", seed = "", path = ""] = (process.env["REPLAY"] ?? "").split("|");
const FIRST_SEED = isQuick ? 1 : process.env["SEED"];
/** The time that an interrupted property has to finish its current case and report, in ms. */
const REPORT_MS = 30_000;

/**
 * A test named `name` that checks a property on 100 random cases, or on `runs` where each takes
 * long, or on as many as `RUNS` says. `npm test` checks a quarter of them, at most 25, from a fixed
 * seed. Other runs use `SEED`, or a random seed. A failure prints how to see it again:
 * `REPLAY='name|seed|path'` runs that one failing case and skips the other properties.
 */
export function property<Ts>(
  name: string,
  check: fc.IProperty<Ts> | fc.IAsyncProperty<Ts>,
  { runs = 100, timeoutMs = 60_000 } = {},
): void {
  const numRuns = Number(
    process.env["RUNS"] ?? (isQuick ? Math.min(25, Math.ceil(runs / 4)) : runs),
  );
  // The time limit only catches hangs, so it grows with the number of runs.
  const limitMs = timeoutMs * Math.max(1, numRuns / runs);
  const options = { ...SEEDED, timeout: limitMs + REPORT_MS };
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
      const message = `${fc.defaultReportMessage(r)}\nagain: REPLAY='${name}|${r.seed}|${r.counterexamplePath ?? ""}' npx vitest run ${task.file.name}`;
      throw new Error(message, { cause: r.errorInstance });
    }
  });
}
