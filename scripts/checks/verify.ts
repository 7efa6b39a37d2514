/**
 * The whole check: runs its steps in order, and prints a line for each, until one fails. It ends
 * with the slowest test files and the count of all tests, and writes the time of every file to
 * `test-times.txt`.
 *
 *     npm run verify -- [PART...]    # static, unit, process, alone; all of them by default
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";

interface Step {
  readonly name: string;
  readonly command: string;
  readonly args: () => readonly string[];
}

const root = fileURLToPath(new URL("../../", import.meta.url));
const scratch = mkdtempSync(join(tmpdir(), "tsoracle-verify-"));
const propertyReport = join(scratch, "properties.json");
/** The JSON report of each test run. */
const reports = [propertyReport];

/** Every commit gets the same seeds on every machine. `nightly` tries new ones. */
const FIRST_SEED = "1000001";

const step = (name: string, command: string, ...args: readonly string[]): Step => ({
  name,
  command,
  args: () => args,
});
/** Runs a script of package.json without the build that stands before it. */
const BUILT = "--ignore-scripts";
/** Omits the properties, which one of the README's commands runs. */
const vitest = (...projects: readonly string[]): readonly string[] => [
  "vitest",
  "run",
  "--tagsFilter=!property",
  ...projects.map((name) => `--project=${name}`),
];
/** The types of the examples and the benchmarks need it too. */
const build = step("build", "npm", "run", "build");

/** Each part can run on a separate machine. `.github/workflows/ci.yml` lists them. */
const PARTS = new Map<string, readonly Step[]>(
  Object.entries({
    static: [
      step("format", "biome", "check", "--linter-enabled=false"),
      build,
      step("types", "tsc"),
      step("lint", "biome", "lint", "--error-on-warnings"),
      step("proto", "buf", "lint"),
      step("generated code", "tsx", "scripts/checks/check-generated.ts"),
      step("unused code", "knip"),
      tests("layers and docs", vitest("lint")),
      step("package", "npm", "run", "check:package", BUILT),
      step("Yarn Plug'n'Play", "tsx", "scripts/checks/check-installs.ts", "plug and play"),
    ],
    unit: [
      build,
      step("the README, with the properties", "tsx", "scripts/checks/check-readme.ts"),
      oneSeed("simulated single nodes", "scripts/campaigns/sim.ts", "--single-node"),
      oneSeed("simulated clusters", "scripts/campaigns/sim.ts"),
      oneSeed("whole stack", "scripts/campaigns/stack.ts"),
      // Some bugs in membership changes appear in fewer than one of a hundred runs.
      step("membership changes", "npm", "run", "sim", "--", "--profile=members", "--seeds=300"),
      tests("unit, simulation and smoke tests", [
        ...vitest("unit", "sim", "smoke"),
        // The README's `npm test` has run all of this file.
        "--exclude=test/smoke/three-nodes.test.ts",
      ]),
    ],
    process: [build, tests("process tests", vitest("process"))],
    alone: [
      build,
      tests("examples, and tests that run alone", vitest("examples", "process-alone")),
    ],
  }),
);

const TAIL_LINES = 100;
const NAME_WIDTH = 36;
const SLOWEST_FILES = 10;

try {
  const names = process.argv.length > 2 ? process.argv.slice(2) : [...PARTS.keys()];
  const steps = new Set(names.flatMap((name) => PARTS.get(name) ?? refuse(name)));
  process.exitCode = [...steps].every(passes) ? 0 : 1;
  const times = recordTimes();
  if (process.exitCode === 0) console.log(`\n${times}\n\n${countTests()}`);
} finally {
  if (process.exitCode === 0) rmSync(scratch, { recursive: true });
}

function refuse(part: string): never {
  console.error(`verify has no part "${part}". Its parts are ${[...PARTS.keys()].join(", ")}`);
  rmSync(scratch, { recursive: true });
  process.exit(2);
}

/** Checks that a simulation's script works. `test/sim` and `nightly` run more seeds. */
function oneSeed(name: string, ...command: readonly string[]): Step {
  return step(name, "tsx", ...command, "--from", FIRST_SEED, "--seeds", "1");
}

function tests(name: string, [command = "", ...args]: readonly string[]): Step {
  const path = join(scratch, `report-${reports.length}.json`);
  reports.push(path);
  const reporters = ["--reporter=default", "--reporter=json", `--outputFile.json=${path}`];
  return step(name, command, ...args, ...reporters);
}

function passes({ name, command, args: listArgs }: Step): boolean {
  const args = listArgs();
  process.stdout.write(`${name.padEnd(NAME_WIDTH)} `);
  const started = performance.now();
  const { status, signal, error, output } = spawnSync(command, args, {
    cwd: root,
    env: {
      ...process.env,
      PATH: [join(root, "node_modules/.bin"), process.env["PATH"]].join(delimiter),
      NO_COLOR: "1",
      TEST_REPORT: propertyReport,
      SEED: FIRST_SEED,
    },
    encoding: "utf8",
    stdio: ["ignore", "pipe", "pipe"],
    maxBuffer: 1 << 30,
  });
  const ok = status === 0;
  console.log(
    `${ok ? "ok    " : "FAILED"} ${((performance.now() - started) / 1000).toFixed(1).padStart(7)} s`,
  );
  if (!ok) {
    explain(
      `${command} ${args.join(" ")}`,
      `${(output ?? []).join("")}${error?.message ?? ""}`,
      status ?? signal ?? "no process",
    );
  }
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

interface TestFile {
  readonly name: string;
  readonly message: string;
  readonly startTime: number;
  readonly endTime: number;
  readonly assertionResults: readonly Test[];
}

interface Test {
  readonly status: string;
  readonly fullName: string;
  readonly tags: readonly string[];
  readonly failureMessages: readonly string[];
}

/** Said last: the end of the output may be about what followed from the failure. */
function failedTests(): string[] {
  return reports
    .flatMap(readReport)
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

/** A file's properties and its other tests run in separate steps, whose times are added. */
function recordTimes(): string {
  const times = new Map<string, number>();
  for (const { name, startTime, endTime } of reports.flatMap(readReport)) {
    times.set(name, (times.get(name) ?? 0) + endTime - startTime);
  }
  const lines = [...times]
    .sort(([, a], [, b]) => b - a)
    .map(([name, ms]) => `${(ms / 1000).toFixed(1).padStart(7)} s  ${name}`);
  writeFileSync(join(root, "test-times.txt"), `${lines.join("\n")}\n`);
  return ["slowest test files:", ...lines.slice(0, SLOWEST_FILES)].join("\n");
}

/** The closing line, in a form that other tools read too. */
function countTests(): string {
  // Each report lists the tests that it has left to the others as skipped.
  const all = reports.flatMap((path) =>
    readReport(path)
      .flatMap(({ assertionResults }) => assertionResults)
      .filter(({ tags }) => tags.includes("property") === (path === propertyReport)),
  );
  const count = (wanted: string): number => all.filter(({ status }) => status === wanted).length;
  const passed = count("passed");
  const failed = count("failed");
  const skipped = all.length - passed - failed;
  return `${passed} passed, ${failed} failed${skipped === 0 ? "" : `, ${skipped} skipped`}`;
}

/** Empty for a test run that has not ended. */
function readReport(path: string): readonly TestFile[] {
  const files: TestFile[] = existsSync(path)
    ? JSON.parse(readFileSync(path, "utf8")).testResults
    : [];
  return files.map((file) => ({ ...file, name: file.name.replace(/^.*\/(?=test\/)/, "") }));
}
