/**
 * Mutation tests: plants each deliberate bug of `test/mutants/` in a copy of the sources, and runs
 * what must find it. That is the tests that the mutant names, or else simulated clusters, seed
 * after seed, and then the scenarios of `test/sim`. Each mutant runs twice, the second time without
 * the assertions of the code, so that a checker or a test has to find it too.
 *
 *     npm run mutants -- [--seeds N] [--only TEXT]
 *
 *     --seeds N      simulates up to N seeds for a mutant, 2,000 by default
 *     --only TEXT    only mutants whose name contains this text
 *
 * Prints what found each mutant; ends with 1 where one survives.
 */
import { spawnSync } from "node:child_process";
import {
  cpSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { APP_MUTANTS } from "../test/mutants/app.ts";
import { ARCHIVE_MUTANTS } from "../test/mutants/archive.ts";
import { CLIENT_MUTANTS } from "../test/mutants/clients.ts";
import { ENVELOPE_MUTANTS } from "../test/mutants/envelope.ts";
import { FAILOVER_MUTANTS } from "../test/mutants/failover.ts";
import { LEASE_MUTANTS } from "../test/mutants/leases.ts";
import { MEMBER_MUTANTS } from "../test/mutants/members.ts";
import { ASSERTION, type Edit, type Mutant } from "../test/mutants/mutant.ts";
import { NODE_MUTANTS } from "../test/mutants/node.ts";
import { ORACLE_MUTANTS } from "../test/mutants/oracle.ts";
import { PROTOCOL_MUTANTS } from "../test/mutants/protocol.ts";
import { STACK_MUTANTS } from "../test/mutants/stack.ts";

const { values } = parseArgs({
  options: { seeds: { type: "string", default: "2000" }, only: { type: "string", default: "" } },
});
const SCENARIOS = ["test/sim/scenarios.test.ts"];
/** A mutant may cause an endless loop. A run that is stopped for it has not found the mutant. */
const TIMEOUT_MS = 15 * 60_000;
/** Excludes the limit of a simulated cluster's `until`, which is in virtual time. */
const REAL_TIMEOUT = /timed out(?! after \d+ s waiting until)|Property interrupted/;
/** What a copy of the repository needs to run the tests and the simulations. */
const COPIED = [
  "src",
  "scripts",
  "test",
  "examples",
  "proto",
  "bin",
  "package.json",
  "tsconfig.json",
  "tsconfig.build.json",
  "tsconfig.programs.json",
  "vitest.config.ts",
];

const root = fileURLToPath(new URL("../", import.meta.url));
const copies = mkdtempSync(join(tmpdir(), "tsoracle-mutants-"));

/** Whether the assertions of the code may find a mutant, or only checkers and tests. */
type FoundBy = "assertions" | "checkers";

/** Tests that fail without a mutant, by folder and test files. */
const baselines = new Map<string, ReadonlySet<string>>();

try {
  const folders: readonly (readonly [FoundBy, string])[] = [
    ["assertions", copyOfSources("assertions")],
    ["checkers", copyOfSources("checkers")],
  ];
  silenceAssertions(join(copies, "checkers"));
  let count = 0;
  let survivors = 0;
  for (const mutant of [
    ...PROTOCOL_MUTANTS,
    ...MEMBER_MUTANTS,
    ...NODE_MUTANTS,
    ...ORACLE_MUTANTS,
    ...ENVELOPE_MUTANTS,
    ...STACK_MUTANTS,
    ...FAILOVER_MUTANTS,
    ...LEASE_MUTANTS,
    ...APP_MUTANTS,
    ...ARCHIVE_MUTANTS,
    ...CLIENT_MUTANTS,
  ].filter(({ name }) => name.includes(values.only))) {
    console.log(mutant.name);
    count += 1;
    for (const [foundBy, folder] of mutant.needsAssertions ? folders.slice(0, 1) : folders) {
      if (!isKilled(mutant, foundBy, folder)) survivors += 1;
    }
  }
  console.log(
    `${count} mutants, each with assertions and without: ${survivors === 0 ? "all killed" : `${survivors} times ALIVE`}`,
  );
  process.exitCode = survivors === 0 && count > 0 ? 0 : 1;
} finally {
  rmSync(copies, { recursive: true });
}

function copyOfSources(name: string): string {
  const folder = join(copies, name);
  for (const part of COPIED) cpSync(join(root, part), join(folder, part), { recursive: true });
  symlinkSync(join(root, "node_modules"), join(folder, "node_modules"));
  return folder;
}

/** Everywhere but in `src/checkers` and `src/testing`. */
function silenceAssertions(folder: string): void {
  for (const name of readdirSync(join(folder, "src"), { recursive: true, encoding: "utf8" })) {
    if (!name.endsWith(".ts") || /^(testing|checkers)/.test(name)) continue;
    const path = join(folder, "src", name);
    writeFileSync(path, readFileSync(path, "utf8").replaceAll(ASSERTION.find, ASSERTION.replace));
  }
}

function isKilled(
  { name, edits, tests, simulation = "cluster", failures }: Mutant,
  foundBy: FoundBy,
  folder: string,
): boolean {
  const originals = edits.map(
    ({ file }) => [join(folder, file), readFileSync(join(folder, file), "utf8")] as const,
  );
  const suite = tests ?? SCENARIOS;
  const failingAnyway = baseline(suite, folder);
  const startedAt = performance.now();
  try {
    for (const edit of edits) plant(name, edit, folder);
    const verdicts = tests === undefined ? [simulateSeeds(simulation, foundBy, folder)] : [];
    if (verdicts[0]?.startsWith("killed") !== true && simulation === "cluster") {
      verdicts.push(runTests(suite, folder, failingAnyway));
    }
    const onNodes =
      failures === undefined || foundBy === "checkers" ? undefined : failNodes(failures, folder);
    const killed =
      verdicts.some((verdict) => verdict.startsWith("killed")) &&
      onNodes?.startsWith("not") !== true;
    if (onNodes !== undefined) verdicts.push(onNodes);
    const seconds = Math.round((performance.now() - startedAt) / 1000);
    console.log(
      `    ${foundBy === "assertions" ? "with assertions" : "without"}: ${killed ? "" : "ALIVE: "}${verdicts.join("; ")}; ${seconds} s`,
    );
    return killed;
  } finally {
    for (const [path, source] of originals) writeFileSync(path, source);
  }
}

function simulateSeeds(simulation: string, foundBy: FoundBy, folder: string): string {
  const { stdout, stderr, error } = node(
    folder,
    "--import",
    "tsx",
    "scripts/seeds-to-kill.ts",
    values.seeds,
    foundBy,
    simulation,
  );
  return stdout.trim() || (error?.message ?? stderr.trim());
}

/** Runs real nodes with these failures at their failpoints, as `npm run failpoints` does. */
function failNodes(failures: string, folder: string): string {
  const built = node(folder, "scripts/bundle.js");
  if (built.stderr.trim() !== "") throw new Error(`the mutant does not compile: ${built.stderr}`);
  const { stdout } = node(
    folder,
    "--import",
    "tsx",
    "scripts/failpoints.ts",
    "--seed",
    "1",
    "--failures",
    failures,
  );
  const [, problems] = /^FAILED, (\d+) problems/m.exec(stdout) ?? [];
  return problems === undefined
    ? "not by real nodes"
    : `killed by real nodes, with ${problems} problems`;
}

/**
 * A test kills the mutant if it passes without it and fails with it. Tests of assertions fail in
 * any case where assertions are silenced. A timeout does not count: the machine may be busy.
 */
function runTests(
  files: readonly string[],
  folder: string,
  failingAnyway: ReadonlySet<string>,
): string {
  const failed = failedTests(files, folder).filter(({ fullName }) => !failingAnyway.has(fullName));
  const [first] = failed.filter(({ failureMessages }) =>
    failureMessages.every((message) => !REAL_TIMEOUT.test(message)),
  );
  if (first === undefined) return `not by ${files.join(", ")}`;
  return `killed by the test "${first.title}"${failed.length > 1 ? ` and ${failed.length - 1} others` : ""}`;
}

/** Names of tests that fail while no mutant is planted. */
function baseline(files: readonly string[], folder: string): ReadonlySet<string> {
  const key = [folder, ...files].join(" ");
  const known = baselines.get(key);
  if (known !== undefined) return known;
  const names = new Set(failedTests(files, folder).map(({ fullName }) => fullName));
  baselines.set(key, names);
  return names;
}

function failedTests(files: readonly string[], folder: string): readonly TestCase[] {
  const { stdout, error } = node(
    folder,
    "node_modules/vitest/vitest.mjs",
    "run",
    ...files,
    "--reporter=json",
  );
  const jsonStart = stdout.indexOf("{");
  if (error !== undefined || jsonStart < 0) {
    throw error ?? new Error(`${files.join(", ")} did not run: ${stdout}`);
  }
  const {
    testResults,
  }: { readonly testResults: readonly { readonly assertionResults: readonly TestCase[] }[] } =
    JSON.parse(stdout.slice(jsonStart));
  return testResults.flatMap(({ assertionResults }) =>
    assertionResults.filter(({ status }) => status === "failed"),
  );
}

interface TestCase {
  readonly status: string;
  readonly title: string;
  readonly fullName: string;
  readonly failureMessages: readonly string[];
}

function node(
  cwd: string,
  ...args: readonly string[]
): { readonly stdout: string; readonly stderr: string; readonly error?: Error | undefined } {
  return spawnSync(process.execPath, args, {
    cwd,
    encoding: "utf8",
    timeout: TIMEOUT_MS,
    maxBuffer: 1 << 28,
  });
}

function plant(name: string, { file, find, replace }: Edit, folder: string): void {
  const path = join(folder, file);
  const source = readFileSync(path, "utf8");
  const places = source.split(find).length - 1;
  if (places !== 1) {
    throw new Error(`${name}: ${file} must contain its text once, not ${places} times`);
  }
  writeFileSync(
    path,
    source.replace(find, () => replace),
  );
}
