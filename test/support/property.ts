import fc from "fast-check";
import { test } from "vitest";
import { isQuick, SEEDED } from "./seeds.ts";

const [only = "", seed = "", path = ""] = (process.env["REPLAY"] ?? "").split("|");

/**
 * A test named `name` that checks a property on 100 random cases, or on `runs` where each takes
 * long, or on as many as `RUNS` says. `npm test` checks a quarter of them, at most 25, from a fixed
 * seed. A failure prints how to see it again: `REPLAY='name|seed|path'` runs that one failing case
 * and skips the other properties.
 */
export function property<Ts>(
  name: string,
  check: fc.IProperty<Ts> | fc.IAsyncProperty<Ts>,
  { runs = 100, timeoutMs = 60_000 } = {},
): void {
  const numRuns = Number(
    process.env["RUNS"] ?? (isQuick ? Math.min(25, Math.ceil(runs / 4)) : runs),
  );
  // More runs take longer, and hang no more than the usual number: the runner's limit grows with
  // them.
  const timeout = timeoutMs * Math.max(1, numRuns / runs);
  test.skipIf(only !== "" && only !== name)(name, { ...SEEDED, timeout }, async ({ task }) => {
    const replay = only === "" ? {} : { seed: Number(seed), path, endOnFailure: true };
    const r = await fc.check(check, { numRuns, ...(isQuick ? { seed: 1 } : {}), ...replay });
    if (r.failed) {
      const message = `${fc.defaultReportMessage(r)}\nagain: REPLAY='${name}|${r.seed}|${r.counterexamplePath ?? ""}' npx vitest run ${task.file.name}`;
      throw new Error(message, { cause: r.errorInstance });
    }
  });
}
