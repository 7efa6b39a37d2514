/**
 * Runs the long test campaign: cluster simulations with new seeds on every core, followed by the
 * exhaustive scopes, elections, mutants, single nodes, fuzz targets, h2spec (which requires Go),
 * proxies and generated clients (nginx, HAProxy, Go, a JDK, Maven and Python), the examples on
 * three Kafka brokers (a JDK and Maven) and on the oldest nats-server (Go), package managers,
 * other runtimes, the files in `deploy/`, the site, a stress run on RocksDB with grpc-js, a soak on
 * each engine and transport, and property tests. A failed part does
 * not stop the others. Results are stored in `.nightly/<commit>/`, so the same command runs only the
 * parts that have not passed yet. The report is written to `campaigns/`.
 *
 *     npm run nightly -- [OPTIONS]
 *
 *     --minutes N     scales the parts whose length is not fixed, 60 by default; cluster
 *                     simulations get half of this time, or all of it with --group or --only
 *     --budget N      fails after N minutes, naming the part that it stopped; no limit by default
 *     --group G       only the parts of one of the GROUPS in scripts/campaigns/nightly/steps.ts
 *     --only A,B      only the parts with these name prefixes: `seeds`, or a name in
 *                     scripts/campaigns/nightly/steps.ts
 *     --from SEED     the first seed of every part; by default, that of the campaign that is
 *                     resumed, or else one that is derived from the date
 *     --seeds N       at most N seeds of each profile
 *     --profile P     simulates only one cluster profile; `members` has membership changes
 *     --executions N  gives each fuzz target N inputs, however long they take
 *     --jobs N        simulates in N parallel processes, one per core by default
 *     --fresh         discards earlier results for this commit
 *     --out FOLDER    the parent of `.nightly` and `campaigns`, this repository by default
 *
 * Exits with 1 if a part fails or overruns, a mutant survives, or a coverage mark is never reached.
 */
import { spawnSync } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { availableParallelism, cpus } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { countMarks, type Mark } from "../../src/paxos/core/marks.ts";
import { listScenarios, runScenario } from "../../test/support/data-driven.ts";
import { PaxosWorld } from "../../test/support/paxos/paxos-world.ts";
import { campaignPage, missingMarks } from "./nightly/report.ts";
import { type ChunkName, Results } from "./nightly/results.ts";
import { type Outcome, runNode, startBudget } from "./nightly/run-node.ts";
import { campaignSteps, GROUPS, type Step } from "./nightly/steps.ts";
import { exitWithUsageError, numberOption, selectProfiles } from "./sim/options.ts";

const { values } = parseArgs({
  options: {
    minutes: { type: "string", default: "60" },
    budget: { type: "string" },
    group: { type: "string" },
    only: { type: "string" },
    from: { type: "string" },
    seeds: { type: "string", default: "Infinity" },
    profile: { type: "string" },
    executions: { type: "string" },
    jobs: { type: "string", default: String(availableParallelism()) },
    fresh: { type: "boolean", default: false },
    out: { type: "string" },
  },
});

/** The number of seeds per process, large enough to amortise the warm-up of its code. */
const CHUNK = 1_000;
const SEEDS_SHARE = 0.5;
/** A week, which is well within the longest delay of a timer. */
const MAX_BUDGET_MINUTES = 7 * 24 * 60;
const root = fileURLToPath(new URL("../../", import.meta.url));
const minutes = numberOption("minutes", values.minutes);
const only = values.only?.split(",");
if (values.group !== undefined && !GROUPS.some((group) => group === values.group)) {
  exitWithUsageError(`--group ${values.group} is not one of ${GROUPS.join(", ")}`);
}
const budgetMinutes = numberOption("budget", values.budget);
if (budgetMinutes !== undefined && budgetMinutes > MAX_BUDGET_MINUTES) {
  exitWithUsageError(`--budget ${budgetMinutes} is more than ${MAX_BUDGET_MINUTES} minutes`);
}
const budget = budgetMinutes === undefined ? undefined : startBudget(budgetMinutes);
const commit = commitName();
const out = values.out ?? root;
const resultsFolder = join(out, ".nightly", commit);
if (values.fresh) rmSync(resultsFolder, { recursive: true, force: true });
const results = new Results(resultsFolder);
const firstSeed = results.chooseFirstSeed(numberOption("from", values.from), new Date());
console.log(`to repeat this campaign's seeds: --from ${firstSeed}`);
/** Chunks start at fixed seeds regardless of `--from`, so those of two invocations never overlap. */
const firstChunkFrom = Math.floor((firstSeed - 1) / CHUNK) * CHUNK + 1;

const wantsSeeds = isWanted({ name: "seeds", group: "seeds" });
const steps = campaignSteps(minutes, String(firstSeed), values.executions).filter(isWanted);
if (!wantsSeeds && steps.length === 0) {
  exitWithUsageError(`--only ${values.only} matches no part of ${values.group ?? "the campaign"}`);
}

/** Describes each part that failed, overran or was not started. */
const failures: string[] = [];
if (wantsSeeds) await simulateSeeds();
const seedsFailed = failures.length > 0;
const passed = new Set(results.steps().map(({ name }) => name));
for (const step of steps) {
  if (passed.has(step.name)) continue;
  if (budget?.aborted) failures.push(`the budget ran out before "${step.name}" started`);
  else await run(step);
}
writeReport();

function isWanted({ name, group }: Pick<Step, "name" | "group">): boolean {
  if (values.group !== undefined && values.group !== group) return false;
  return only === undefined || only.some((wanted) => name.startsWith(wanted));
}

/**
 * Simulates chunks on all cores until the time is up or a chunk fails. Time spent by earlier
 * invocations counts. Every profile gets its first chunk even after that time, because each reaches
 * marks that the others do not.
 */
async function simulateSeeds(): Promise<void> {
  const jobs = numberOption("jobs", values.jobs);
  const spent = results.chunks().reduce((sum, { seconds }) => sum + seconds, 0) / jobs;
  const share = only === undefined && values.group === undefined ? SEEDS_SHARE : 1;
  const endsAt = performance.now() + 1000 * (minutes * 60 * share - spent);
  const chunks = missingChunks();
  await Promise.all(
    Array.from({ length: jobs }, async () => {
      while (failures.length === 0) {
        const next = chunks.next();
        if (next.done === true) return;
        if (next.value.from > firstChunkFrom && performance.now() >= endsAt) return;
        await simulateChunk(next.value);
      }
    }),
  );
}

function* missingChunks(): Generator<ChunkName> {
  const end = firstChunkFrom + numberOption("seeds", values.seeds);
  for (let from = firstChunkFrom; from < end; from += CHUNK) {
    for (const profile of selectProfiles(values.profile)) {
      const chunk = { profile, from, count: Math.min(CHUNK, end - from) };
      if (!results.hasChunk(chunk)) yield chunk;
    }
  }
}

async function simulateChunk(chunk: ChunkName): Promise<void> {
  const { profile, from, count } = chunk;
  const outcome = await runNode(
    [
      "scripts/campaigns/nightly/chunk.ts",
      profile,
      String(from),
      String(count),
      results.chunkFile(chunk),
    ],
    budget,
  );
  const seeds = `seeds ${from} to ${from + count - 1}`;
  if (outcome.status === "passed") console.log(`${profile}: ${seeds}`);
  else recordFailure(`profile ${profile}, ${seeds}`, outcome);
}

async function run({ name, args, env, lines }: Step): Promise<void> {
  const variables = Object.entries(env ?? {}).map(([key, value]) => `${key}=${value}`);
  const command = [...variables, ...args].join(" ");
  console.log(`${name}: ${command}`);
  const startedAt = performance.now();
  const outcome = await runNode(args, budget, env);
  const seconds = (performance.now() - startedAt) / 1000;
  if (outcome.status === "passed") {
    const end = outcome.output.trimEnd().split("\n").slice(-lines).join("\n");
    results.add({ name, command, seconds, output: end });
    return;
  }
  recordFailure(name, outcome);
}

function recordFailure(part: string, { status, output }: Outcome): void {
  failures.push(
    status === "overrun" ? `the budget of ${budgetMinutes} minutes ran out during "${part}"` : part,
  );
  console.error(output);
}

function writeReport(): void {
  const chunks = results.chunks();
  const scenarioMarks = chunks.length > 0 ? marksOfScenarios() : new Map<Mark, number>();
  // No single profile reaches every mark, and neither do simulations that stopped early.
  if (!seedsFailed && chunks.length > 0 && values.profile === undefined) {
    const missing = missingMarks({ chunks, scenarioMarks });
    if (missing.length > 0) failures.push(`marks that were not reached: ${missing.join(", ")}`);
  }
  const date = new Date().toISOString().slice(0, 10);
  const page = campaignPage({
    date,
    commit,
    firstSeed,
    command: `npm run nightly -- ${process.argv.slice(2).join(" ")}`.trim(),
    machine: `Node ${process.versions.node}, ${values.jobs} cores (${cpus()[0]?.model ?? "unknown"})`,
    chunks,
    steps: results.steps(),
    scenarioMarks,
    failures,
  });
  const folder = join(out, "campaigns");
  const file = join(folder, `${date}-${commit}.md`);
  mkdirSync(folder, { recursive: true });
  writeFileSync(file, `${page.trimEnd()}\n`);
  if (failures.length === 0) console.log("no violation");
  for (const failure of failures) console.log(`FAILED: ${failure}`);
  console.log(`report: ${file}`);
  if (failures.length > 0) process.exitCode = 1;
}

/** Marks that are too rare for random runs have scenarios that reach them. */
function marksOfScenarios(): ReadonlyMap<Mark, number> {
  const marks = countMarks();
  try {
    for (const { file } of listScenarios()) {
      const world = new PaxosWorld();
      runScenario(file, (command) => world.run(command));
    }
    return new Map(marks.counts);
  } finally {
    marks.stop();
  }
}

/** Adds a suffix if there are uncommitted changes, so that their results are stored separately. */
function commitName(): string {
  const git = (...args: readonly string[]): string =>
    spawnSync("git", args, { cwd: root, encoding: "utf8" }).stdout?.trim() ?? "";
  const name = git("rev-parse", "--short", "HEAD");
  if (name === "") return "unknown";
  return git("status", "--porcelain", "--untracked-files=no") === "" ? name : `${name}-changed`;
}
