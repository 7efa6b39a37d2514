/**
 * Mutation tests: applies each deliberate bug of `test/mutants/` to a copy of the sources, and runs
 * the tests that it names, or else the scenarios of `test/sim` and then simulations, seed after
 * seed. A mutant must be killed both with the assertions of the code and without them.
 *
 *     npm run mutants -- [OPTIONS]
 *
 *     --only TEXT      selects by a part of the name, or by the title of a guarantee; repeatable
 *     --shard K/N      keeps every Nth of the selected mutants, starting with the Kth
 *     --list           prints the selected mutants without running them
 *     --from N         resumes an interrupted run at the mutant that it printed as number N
 *     --seeds N        simulates up to N seeds for a mutant, 2,000 by default
 *     --seeds-first    tries the scenarios last, which is slower but shows what the simulator finds
 *
 * Prints what killed each mutant, and exits with 1 if one survives.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { messageOf } from "../../src/lib/base/errors.ts";
import { selectMutants } from "../../test/mutants/all.ts";
import type { Mutant } from "../../test/mutants/mutant.ts";
import { Copy } from "./mutants/copy.ts";
import { killByScript, killByTests, SCENARIOS } from "./mutants/tests.ts";
import { STALE_MUTANT, type Verdict } from "./mutants/verdict.ts";

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "2000" },
    only: { type: "string", multiple: true, default: [""] },
    shard: { type: "string", default: "1/1" },
    list: { type: "boolean", default: false },
    "seeds-first": { type: "boolean", default: false },
    from: { type: "string", default: "1" },
  },
});
const unknown = values.only.find((part) => selectMutants([part]).length === 0);
if (unknown !== undefined) throw new Error(`no mutant matches "${unknown}"`);
const selected = selectShard(selectMutants(values.only), values.shard);
const first = Number(values.from);
if (selected[first - 1] === undefined) {
  throw new Error(`--from must be between 1 and ${selected.length}, not ${values.from}`);
}

if (values.list) console.log(selected.map(({ name }) => name).join("\n"));
else runMutants();

/** Shards are interleaved, because neighbouring mutants often run the same slow tests. */
function selectShard(mutants: readonly Mutant[], shard: string): readonly Mutant[] {
  const [, position = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(shard)?.map(Number) ?? [];
  if (position < 1 || position > count || count > mutants.length) {
    throw new Error(`--shard must be K/N with 1 <= K <= N <= ${mutants.length}, not ${shard}`);
  }
  return mutants.filter((_, index) => index % count === position - 1);
}

function runMutants(): void {
  const folder = mkdtempSync(join(tmpdir(), "tsoracle-mutants-"));
  try {
    const intact = new Copy(join(folder, "intact"), { hasAssertions: true });
    const silenced = new Copy(join(folder, "silenced"), { hasAssertions: false });
    const mutants = selected.slice(first - 1);
    const survivors: string[] = [];
    for (const [index, mutant] of mutants.entries()) {
      console.log(`${first + index}/${selected.length} ${mutant.name}`);
      if (!isKilledByAllRuns(mutant, intact, silenced)) survivors.push(mutant.name);
    }
    for (const name of survivors) console.log(`ALIVE: ${name}`);
    console.log(`${mutants.length - survivors.length} of ${mutants.length} mutants were killed`);
    process.exitCode = survivors.length === 0 ? 0 : 1;
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/** Returns whether every required run killed the mutant. */
function isKilledByAllRuns(mutant: Mutant, intact: Copy, silenced: Copy): boolean {
  const { needsAssertions = false, failures } = mutant;
  if (!needsAssertions && !report("without assertions", () => kill(mutant, silenced))) return false;
  // If no silenced assertion failed, a run with assertions would take exactly the same steps.
  const mayDiffer = needsAssertions || silenced.hasFailedAssertion();
  if (mayDiffer && !report("with assertions", () => kill(mutant, intact))) return false;
  for (const script of mutant.isFundamental ? ["test", "properties"] : []) {
    if (!report(`npm run ${script}`, () => killByScript(mutant, script, intact))) return false;
  }
  if (failures === undefined) return true;
  return report("on real nodes", () => killByFailpoints(mutant, failures, intact));
}

function report(label: string, attempt: () => Verdict): boolean {
  const startedAt = performance.now();
  try {
    const { isKilled, detail } = attempt();
    const seconds = Math.round((performance.now() - startedAt) / 1000);
    console.log(`    ${label}: ${isKilled ? "" : "ALIVE: "}${detail}; ${seconds} s`);
    return isKilled;
  } catch (error) {
    console.log(`    ${label}: ALIVE: ${messageOf(error)}`);
    return false;
  }
}

function kill(mutant: Mutant, copy: Copy): Verdict {
  if (mutant.tests !== undefined) return killByTests(mutant, mutant.tests, copy);
  if (mutant.simulation === "stack") return killBySeeds(mutant, copy);
  if (values["seeds-first"]) {
    const verdict = killBySeeds(mutant, copy);
    return verdict.isKilled ? verdict : killByTests(mutant, [SCENARIOS], copy);
  }
  const verdict = killByTests(mutant, [SCENARIOS], copy);
  return verdict.isKilled ? verdict : killBySeeds(mutant, copy);
}

function killBySeeds(mutant: Mutant, copy: Copy): Verdict {
  const foundBy = copy.hasAssertions ? "assertions" : "checkers";
  const args = [
    "scripts/campaigns/mutants/seeds-to-kill.ts",
    values.seeds,
    foundBy,
    mutant.simulation ?? "cluster",
  ];
  const { stdout, stderr, error } = copy.withMutant(mutant, () =>
    copy.runNode(["--import", "tsx", ...args]),
  );
  if (error !== undefined) throw error;
  if (STALE_MUTANT.test(stdout)) throw new Error(`the mutant is out of date: ${stdout}`);
  return { isKilled: stdout.startsWith("killed"), detail: stdout.trim() || stderr.trim() };
}

/** Runs real nodes with these failures at their failpoints, as `npm run failpoints` does. */
function killByFailpoints(mutant: Mutant, failures: string, copy: Copy): Verdict {
  const args = ["scripts/campaigns/failpoints.ts", "--seed", "1", "--failures", failures];
  const edits = [...mutant.edits, ...(mutant.editsOnNodes ?? [])] as const;
  const { stdout, stderr } = copy.withMutant({ ...mutant, edits }, () => {
    copy.build();
    return copy.runNode(["--import", "tsx", ...args]);
  });
  const [, problems] = /^FAILED, (\d+) problems/m.exec(stdout) ?? [];
  if (problems === undefined) return { isKilled: false, detail: `${stdout}${stderr}`.trim() };
  return { isKilled: true, detail: `killed, with ${problems} problems` };
}
