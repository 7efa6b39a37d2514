/** The command that a failing property prints shows the same failure again. */
import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { JsonTestResults } from "vitest/node";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const project = mkdtempSync(join(tmpdir(), "tsoracle-replay-"));

/** A literal import below would add this file to `npm run properties` and to `nightly`. */
const SUPPORT = "./support";

/** Most values do not shrink, so only the same case gives the same counterexample. */
const FAILING_PROPERTIES = `
import * as fc from "fast-check";
import { describe } from "vitest";
import { property } from "${SUPPORT}/property.ts";
import { nightlyOnly } from "${SUPPORT}/seeds.ts";

const value = fc.noShrink(fc.noBias(fc.nat()));
const failsRarely = fc.property(fc.array(value), (list) => list.every((each) => each % 500 > 0));

property("plain", failsRarely);
describe("a suite's | name", () => property("plain", failsRarely));
for (const name of nightlyOnly("nightly")) property(name, failsRarely);

// Some commands are skipped, and shrinking removes others, so the path depends on which ran.
const add = value.map((amount) => ({
  check: () => amount % 3 === 0,
  run(model) {
    if (++model.count >= 4 && amount % 50 === 0) throw new Error("the command fails");
  },
  toString: () => "add " + amount,
}));
property(
  "commands",
  fc.property(fc.commands([add], { maxCommands: 50, size: "max" }), (commands) => {
    fc.modelRun(() => ({ model: { count: 0 }, real: {} }), commands);
  }),
);

let sum = 0;
property("afterRuns (sum)", fc.property(value, (each) => void (sum += each)), {
  afterRuns(numRuns) {
    throw new Error("the sum of " + numRuns + " cases is " + sum);
  },
});
`;

let original: Run;

beforeAll(() => {
  for (const part of ["package.json", "vitest.config.ts", "test/support"]) {
    cpSync(join(root, part), join(project, part), { recursive: true });
  }
  for (const part of ["node_modules", "src"]) symlinkSync(join(root, part), join(project, part));
  writeFileSync(join(project, "test/failing.test.ts"), FAILING_PROPERTIES);
  original = run("ALL_REPETITIONS=true RUNS=2000 SEED=7 npm run properties");
});

afterAll(() => rmSync(project, { recursive: true }));

test.each([
  ["plain", /^Counterexample: \[\[\d+\]\]/m],
  ["a suite's | name plain", /^Counterexample: \[\[\d+\]\]/m],
  ["nightly", /^Counterexample: \[\[\d+\]\]/m],
  ["commands", /^Counterexample: \[(add \d+,?){4} /m],
  ["afterRuns (sum)", /the sum of 2000 cases is \d+/],
])("the printed command repeats only the failure of %s", (name, pattern) => {
  const message = original.failures.get(name) ?? "";
  expect(message).toMatch(pattern);
  const [, command = ""] = /^again: (.*)/m.exec(message) ?? [];

  const { status, failures } = run(command);
  expect(status).toBe(1);
  expect([...failures.keys()]).toEqual([name]);
  expect(failures.get(name)?.match(pattern)?.[0]).toBe(message.match(pattern)?.[0]);
});

test("a failure and its command are printed before its file has ended", () => {
  const [early = ""] = original.output.split("[1/1] test/failing.test.ts failed");
  expect(early.match(/^again: /gm)).toHaveLength(original.failures.size);
  expect(early).toContain("Caused by: the command fails");
});

test("the replay of a correct case passes, and does not call afterRuns", () => {
  const { status, output } = run("REPLAY='afterRuns (sum)|7|0' npm run properties");
  expect(status, output).toBe(0);
});

test.each([
  ["unknown|7|0", 'REPLAY names "unknown"'],
  ["plain|7", "NAME|SEED|PATH"],
])("REPLAY=%s is an error", (replay, message) => {
  const { status, output } = run(`REPLAY='${replay}' npm run properties`);
  expect(status).toBe(1);
  expect(output).toContain(message);
});

interface Run {
  readonly status: number | null;
  readonly output: string;
  /** The message of each failed test, by its full name. */
  readonly failures: ReadonlyMap<string, string>;
}

/** Runs a command as in a new shell, without the variables that select this run's cases. */
function run(command: string): Run {
  const reportFile = join(project, "report.json");
  rmSync(reportFile, { force: true });
  const { PATH, HOME } = process.env;
  const env = { PATH, HOME, TEST_REPORT: reportFile, npm_config_update_notifier: "false" };
  const { status, stdout, stderr } = spawnSync("sh", ["-c", command], {
    cwd: project,
    env,
    encoding: "utf8",
  });
  const report: JsonTestResults = JSON.parse(readFileSync(reportFile, "utf8"));
  const failures = report.testResults
    .flatMap((file) => file.assertionResults)
    .filter((result) => result.status === "failed")
    .map((result) => [result.fullName, String(result.failureMessages)] as const);
  return { status, output: stdout + stderr, failures: new Map(failures) };
}
