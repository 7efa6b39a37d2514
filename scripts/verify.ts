/**
 * The one check before anything lands: its steps in order, a line each, until the first that fails.
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";

interface Step {
  readonly name: string;
  readonly command: string;
  readonly args: readonly string[];
}

const root = fileURLToPath(new URL("../", import.meta.url));
const scratch = mkdtempSync(join(tmpdir(), "tsoracle-verify-"));
const reports: string[] = [];

/** A commit simulates the same seeds each time, and another commit other ones. */
const firstSeed = seedOfCommit();

const step = (name: string, command: string, ...args: readonly string[]): Step => ({
  name,
  command,
  args,
});
/** Runs a script of package.json without the build that stands before it. */
const BUILT = "--ignore-scripts";
const steps: readonly Step[] = [
  step("build", "npm", "run", "build"),
  step("format", "biome", "check", "--linter-enabled=false"),
  step("types", "tsc"),
  step("lint", "biome", "lint", "--error-on-warnings"),
  step("proto", "buf", "lint"),
  step("generated code", "tsx", "scripts/check-generated.ts"),
  step("unused code", "knip"),
  step("package", "npm", "run", "check:package", BUILT),
  simulation("simulation", "scripts/sim.ts", 40),
  simulation("whole stack", "scripts/stack.ts", 20),
  tests("tests", "test"),
];

const TAIL_LINES = 100;
const NAME_WIDTH = 36;

try {
  process.exitCode = steps.every(passes) ? 0 : 1;
  if (process.exitCode === 0) console.log(countTests());
} finally {
  if (process.exitCode === 0) rmSync(scratch, { recursive: true });
}

function simulation(name: string, script: string, seconds: number): Step {
  const args = [script, "--from", String(firstSeed), "--seconds", String(seconds)];
  return step(`${name}, from seed ${firstSeed}`, "tsx", ...args);
}

function tests(name: string, script: string): Step {
  const report = join(scratch, `${script.replace(":", "-")}.json`);
  reports.push(report);
  const reporters = ["--reporter=default", "--reporter=json", `--outputFile.json=${report}`];
  return step(name, "npm", "run", script, BUILT, "--", ...reporters);
}

/** Outside a git checkout, a fixed one. No test of test/sim begins as high as either. */
function seedOfCommit(): number {
  const { stdout } = spawnSync("git", ["rev-parse", "HEAD"], { cwd: root, encoding: "utf8" });
  return 1_000_000 + (Number.parseInt((stdout ?? "").slice(0, 7), 16) || 0);
}

function passes({ name, command, args }: Step): boolean {
  process.stdout.write(`${name.padEnd(NAME_WIDTH)} `);
  const started = performance.now();
  const { status, signal, error, output } = spawnSync(command, args, {
    cwd: root,
    env: {
      ...process.env,
      PATH: [join(root, "node_modules/.bin"), process.env["PATH"]].join(delimiter),
      NO_COLOR: "1",
    },
    encoding: "utf8",
    stdio: ["ignore", "pipe", "pipe"],
    maxBuffer: 1 << 30,
  });
  const ok = status === 0;
  console.log(
    `${ok ? "ok    " : "FAILED"} ${((performance.now() - started) / 1000).toFixed(1).padStart(7)} s`,
  );
  if (!ok)
    explain(
      `${command} ${args.join(" ")}`,
      `${(output ?? []).join("")}${error?.message ?? ""}`,
      status ?? signal ?? "no process",
    );
  if (!ok) for (const text of failedTests()) console.error(`\n${text}`);
  return ok;
}

function explain(command: string, output: string, end: number | string): void {
  const log = join(scratch, "failed.log");
  writeFileSync(log, output);
  const lines = output.trimEnd().split("\n");
  console.error(
    `\n${lines.slice(-TAIL_LINES).join("\n")}\n\n${command} ended with ${end}. All ${lines.length} lines: ${log}`,
  );
}

interface Counts {
  readonly numPassedTests: number;
  readonly numFailedTests: number;
  readonly numPendingTests: number;
}

interface Report extends Counts {
  readonly testResults: readonly TestFile[];
}

interface TestFile {
  readonly name: string;
  readonly message: string;
  readonly assertionResults: readonly {
    readonly status: string;
    readonly fullName: string;
    readonly failureMessages: readonly string[];
  }[];
}

/** Said last: the end of the output may be about what followed from the failure. */
function failedTests(): string[] {
  return readReports()
    .flatMap(({ testResults }) => testResults)
    .flatMap(({ name, message, assertionResults }) => [
      ...(message === "" ? [] : [`FAILED ${name}\n${message}`]),
      ...assertionResults
        .filter(({ status }) => status === "failed")
        .map(
          ({ fullName, failureMessages }) =>
            `FAILED ${name} > ${fullName}\n${failureMessages.join("\n")}`,
        ),
    ]);
}

/** The closing line, in a form that other tools read too. */
function countTests(): string {
  const sum = (name: keyof Counts): number =>
    readReports().reduce((total, counts) => total + counts[name], 0);
  const skipped = sum("numPendingTests");
  return `${sum("numPassedTests")} passed, ${sum("numFailedTests")} failed${skipped === 0 ? "" : `, ${skipped} skipped`}`;
}

/** The reports of the test runs that have ended. */
function readReports(): readonly Report[] {
  return reports
    .filter((path) => existsSync(path))
    .map((path) => JSON.parse(readFileSync(path, "utf8")));
}
