/** Searches test files for a test that fails with a mutant and passes without it. */
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join, relative } from "node:path";
import type { JsonAssertionResult, JsonTestResults } from "vitest/node";
import { isErrno } from "../../../src/lib/disk/disk.ts";
import type { Mutant } from "../../../test/mutants/mutant.ts";
import type { Copy } from "./copy.ts";
import { STALE_MUTANT, type Verdict } from "./verdict.ts";

export const SCENARIOS = "test/sim/paxos/scenarios.test.ts";
/** The scenarios take seconds, unless a mutant makes nodes exchange messages forever. */
const SCENARIOS_MS = 30_000;

/** This test changes `TZ`, which has no effect in a worker thread. */
const TIME_ZONES = "test/sim/testing/machine-replays.test.ts";

/** Excludes the limit of a simulated cluster's `until`, which is in virtual time. */
const REAL_TIMEOUT =
  /timed out(?! after \d+ s waiting until)|Property interrupted|STACK_TRACE_ERROR/;

/** Whether a test passes without a mutant, by copy, file and test name. */
const baselines = new Map<string, boolean>();

/**
 * Stops at the first failure, and starts again without that test if the failure does not count. A
 * timeout does not, since the machine may be busy. Nor does a test that also fails without the
 * mutant, as the tests of assertions do where assertions are silenced.
 */
export function killByTests(mutant: Mutant, files: readonly string[], copy: Copy): Verdict {
  const ignored: string[] = [];
  for (const file of files) {
    for (;;) {
      const others = `^(?!${matchNames(ignored)})`;
      const results = copy.withMutant(mutant, () => runTests(file, others, copy));
      const failed = results.find(({ status }) => status === "failed");
      if (failed === undefined || ignored.includes(nameTest(failed))) break;
      const message = failed.failureMessages?.join("\n") ?? "";
      const [summary = ""] = message.split("\n");
      if (STALE_MUTANT.test(message)) throw new Error(`the mutant is out of date: ${message}`);
      if (!REAL_TIMEOUT.test(message) && passesUnmutated(file, nameTest(failed), copy)) {
        return { isKilled: true, detail: `killed by "${failed.title}": ${summary.slice(0, 100)}` };
      }
      ignored.push(nameTest(failed));
    }
  }
  const notes = ignored.map((name) => `; "${name}" timed out or also fails without the mutant`);
  return { isKilled: false, detail: `not killed by ${files.join(", ")}${notes.join("")}` };
}

/** Runs a test script of package.json until its first failure, which counts by the same rules. */
export function killByScript(mutant: Mutant, script: string, copy: Copy): Verdict {
  const { scripts } = JSON.parse(readFileSync(join(copy.folder, "package.json"), "utf8"));
  const [, ...args] = scripts[script].split(" ");
  const files = copy.withMutant(mutant, () => {
    copy.build();
    return runVitest(args, copy);
  });
  for (const { name, assertionResults } of files ?? []) {
    const failed = assertionResults.find(({ status }) => status === "failed");
    if (failed === undefined || REAL_TIMEOUT.test(failed.failureMessages?.join() ?? "")) continue;
    if (passesUnmutated(relative(copy.folder, name), nameTest(failed), copy)) {
      return { isKilled: true, detail: `killed by "${failed.title}"` };
    }
  }
  return { isKilled: false, detail: "no test failed because of the mutant" };
}

function passesUnmutated(file: string, name: string, copy: Copy): boolean {
  const key = [copy.folder, file, name].join("\n");
  const known = baselines.get(key);
  if (known !== undefined) return known;
  const statuses = runTests(file, matchNames([name]), copy).map(({ status }) => status);
  const passes = statuses.includes("passed") && !statuses.includes("failed");
  baselines.set(key, passes);
  return passes;
}

/** Returns no results if the run had to be stopped. */
function runTests(file: string, pattern: string, copy: Copy): readonly JsonAssertionResult[] {
  const startsProcesses = /^test\/(process|smoke)\//.test(file);
  if (startsProcesses) copy.build();
  const args = [
    "run",
    file,
    `--testNamePattern=${pattern}`,
    "--maxWorkers=1",
    // A thread in an endless loop ends with its process, but a fork would remain.
    `--pool=${startsProcesses || file === TIME_ZONES ? "forks" : "threads"}`,
  ];
  const testResults = runVitest(args, copy, file === SCENARIOS ? SCENARIOS_MS : undefined);
  if (testResults === undefined) return [];
  const results = testResults.flatMap(({ assertionResults }) => assertionResults);
  if (results.length === 0) throw new Error(`${file} did not load: ${testResults[0]?.message}`);
  return results;
}

/** Runs until the first failure. Returns undefined if the run had to be stopped. */
function runVitest(
  args: readonly string[],
  copy: Copy,
  timeoutMs?: number,
): JsonTestResults["testResults"] | undefined {
  const reportFile = join(copy.folder, "report.json");
  rmSync(reportFile, { force: true });
  const { stderr, error } = copy.runNode(
    [
      "node_modules/vitest/vitest.mjs",
      ...args,
      "--bail=1",
      "--reporter=json",
      `--outputFile=${reportFile}`,
      // The cache is keyed by the content of each file.
      `--fsModuleCachePath=${join(copy.folder, "transformed")}`,
    ],
    timeoutMs,
  );
  if (isErrno(error, "ETIMEDOUT")) return undefined;
  if (error !== undefined) throw error;
  if (!existsSync(reportFile)) throw new Error(`vitest ${args.join(" ")} did not run: ${stderr}`);
  return JSON.parse(readFileSync(reportFile, "utf8")).testResults;
}

/** Returns the name that a pattern must match. The report's `fullName` has other separators. */
function nameTest({ ancestorTitles, title }: JsonAssertionResult): string {
  return [...ancestorTitles, title].join(" > ");
}

/** Returns a regular expression that matches exactly these test names. */
function matchNames(names: readonly string[]): string {
  const escaped = names.map((name) => name.replaceAll(/[$()*+.?[\\\]^{|}]/g, "\\$&"));
  return `^(?:${escaped.join("|")})$`;
}
