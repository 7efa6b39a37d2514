/**
 * Injects failures into real nodes while clients request timestamps, blocks, batches and leases.
 * Covers every action that a failpoint allows, at every failpoint, on every kind of node that
 * reaches it. Checkers verify the responses, and a table shows how often each failure occurred.
 *
 *     npm run failpoints -- [--site PREFIX] [--action A] [--role R] [--seed N] [--seconds N]
 *     npm run failpoints -- --failures 'leader:journal/after-write=kill@2'
 *
 *     --site PREFIX    only failpoints with this name prefix (see docs/reference/failpoints.md)
 *     --action A       only this action: kill, throw, error, stall, delay or drop
 *     --role R         only on this kind of node: leader, follower, next (it is being elected),
 *                      forming (its cluster is being formed), single (without a cluster) or client
 *     --seed N         determines the order, timing and durations; random by default
 *     --seconds N      stops after about N seconds; by default after all failures
 *     --failures F     exactly these failures, in this order, separated by spaces
 *
 * Exits with 1 if a check fails, or if a complete run did not trigger every failure.
 */
import { inspect, parseArgs } from "node:util";
import { messageOf } from "../../src/lib/base/errors.ts";
import { batchesOf, commandOf, runBatch } from "../../test/support/injections/campaign.ts";
import {
  drawInjections,
  type Injection,
  injectionText,
  parseInjections,
} from "../../test/support/injections/injection.ts";
import { type Cell, cellsOf } from "../../test/support/injections/matrix.ts";
import type { Outcome } from "../../test/support/injections/outcome.ts";
import { Table } from "../../test/support/injections/table.ts";
import { exitWithUsageError } from "./sim/options.ts";

const options = readOptions();
const table = new Table(options.cells);
const failed: string[] = [];
const startedAt = performance.now();
const isOver = (): boolean => performance.now() >= startedAt + 1000 * options.seconds;
await run(options.injections);
// Retry once any failure that was not triggered by chance.
if (options.isComplete) await run(drawInjections(table.missing, options.seed + 1));

console.log(`\n${table}\n`);
const missing = options.isComplete ? table.missing : [];
if (missing.length > 0) {
  console.log(
    `never happened: ${missing.map(({ site, action, role }) => `${role}:${site}=${action}`).join(" ")}`,
  );
}
const verdict = failed.length === 0 ? "no violation" : `${failed.length} batches FAILED:`;
console.log(
  `${Math.round((performance.now() - startedAt) / 1000)} s, seed ${options.seed}; ${verdict}`,
);
for (const command of failed) console.log(`    ${command}`);
if (failed.length + missing.length > 0) process.exitCode = 1;

async function run(injections: readonly Injection[]): Promise<void> {
  for (const batch of batchesOf(injections)) {
    let rest = batch;
    while (rest.length > 0 && !isOver()) rest = await runOne(rest);
  }
}

/** @returns the remaining injections if a problem ended the batch early */
async function runOne(batch: readonly Injection[]): Promise<readonly Injection[]> {
  const { seed } = options;
  let done = 0;
  const onOutcome = (injection: Injection, outcome: Outcome): void => {
    done += 1;
    const { reached, happened, servedAgainMs } = outcome;
    const { site, action } = injection.failure;
    table.add({ site, action, role: injection.role }, outcome);
    console.log(
      `${injectionText(injection).padEnd(56)} happened ${happened} of ${reached} times, served again after ${Math.round(servedAgainMs)} ms`,
    );
  };
  const problems = await runBatch(batch, { seed, isOver, onOutcome });
  if (problems.length === 0) return [];
  const injected = batch.slice(0, done + 1);
  const command = commandOf(injected, seed);
  failed.push(command);
  console.log(
    `FAILED, ${problems.length} problems: ${inspect(problems.slice(0, 3), { depth: 6 })}\nrun these failures again: ${command}`,
  );
  return batch.slice(injected.length);
}

interface Options {
  readonly seed: number;
  readonly seconds: number;
  readonly cells: readonly Cell[];
  readonly injections: readonly Injection[];
  /** Whether the run has no time limit, in which case every failure must occur. */
  readonly isComplete: boolean;
}

function readOptions(): Options {
  try {
    const text = { type: "string" } as const;
    const { values } = parseArgs({
      options: { site: text, action: text, role: text, seed: text, seconds: text, failures: text },
    });
    const seed = wholeNumber("--seed", values.seed ?? String(Date.now() % 1_000_000));
    const seconds =
      values.seconds === undefined
        ? Number.POSITIVE_INFINITY
        : wholeNumber("--seconds", values.seconds);
    if (values.failures !== undefined) {
      const injections = parseInjections(values.failures);
      if (injections.length === 0) throw new RangeError("--failures is empty");
      const cells = injections.map(({ role, failure: { site, action } }) => ({
        role,
        site,
        action,
      }));
      return { seed, seconds, cells, injections, isComplete: false };
    }
    const cells = cellsOf(values);
    return {
      seed,
      seconds,
      cells,
      injections: drawInjections(cells, seed),
      isComplete: values.seconds === undefined,
    };
  } catch (error) {
    return exitWithUsageError(messageOf(error));
  }
}

function wholeNumber(name: string, value: string): number {
  if (!/^\d{1,9}$/.test(value)) throw new RangeError(`${name} ${value} is not a whole number`);
  return Number(value);
}
