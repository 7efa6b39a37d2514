/** A property test that a defined machine keeps its invariant while nodes fail. */
import { randomInt } from "node:crypto";
import { OracleError } from "../../../lib/base/errors.ts";
import type { Machine } from "../../../machine/types.ts";
import { importFastCheck } from "../fast-check.ts";
import { Case, countStarts, type Subject } from "./case.ts";
import { History } from "./history.ts";
import { Inputs } from "./inputs.ts";
import { MachineSupply } from "./machine-supply.ts";
import {
  type CheckFailoversOptions,
  checkCommands,
  checkOptions,
  type Options,
  type UntypedMachine,
} from "./options.ts";
import { findPlan, formatPath, type NumberedPlan, parsePath } from "./paths.ts";
import type { Plan } from "./plans.ts";
import { createFailureError, type FailoverReport, type Failure, Tally } from "./report.ts";
import { shrink } from "./shrink.ts";

type Outcome =
  | { readonly status: "passed"; readonly history: History }
  | ({ readonly status: "failed" } & Failure);

const RUNS = 20;
/** The default number of cases while a command has not succeeded. */
const RUNS_WHILE_UNPROVEN = 60;

/**
 * Runs generated calls on a {@link TestCluster} while its nodes fail. A case has four rounds on
 * three nodes. Each round sends up to 12 overlapping calls, and injects up to two kills, partitions,
 * leadership transfers or failpoints. If a call times out, its node dies or its answer is lost, the
 * caller repeats it on the next node. The round then heals the cluster, waits for all answers, and
 * checks the invariant on every node. The check needs the package `fast-check`.
 *
 * The check takes about ten seconds, and shrinking a failure can take longer, so raise the test's
 * timeout. Only one cluster can run in a process, so do not run such tests concurrently. A case
 * lasts seconds of virtual time, and may not replay if commands use `Date.now()` or random values.
 *
 * @example
 * Check that each call gets one invoice, however often it is sent.
 *
 * ```ts
 * import * as fc from "fast-check";
 * import { checkFailovers } from "tsoracle/testing";
 * import { ledger } from "./invoicing.mts"; // the example of defineMachine
 *
 * await checkFailovers(ledger, {
 *   commands: { issue: ({ id }) => fc.constant(id) },
 *   invariant: ({ invoices }, calls) => invoices.size === calls.length,
 *   claims: true,
 *   runs: 5,
 * });
 * ```
 *
 * @param machine one of the following. Only the last two find a dependence on a variable of the
 * process. Nodes always share `globalThis` and `process.env`.
 *
 * - A definition. All nodes share the variables of its module, which survive a kill.
 * - The URL of a module that exports one, or its path from the working directory, as in
 *   `checkFailovers<typeof ledger>("src/ledger.ts", options)`. Each start of a node gets a new copy
 *   of the module and of its imports, except those in `node_modules`. Node or tsx loads them, without
 *   the test runner's aliases and mocks, and never frees an ES module. A case loads about five
 *   copies. This form is refused in Jest.
 * - A function that returns a new copy, as in
 *   `async () => { vi.resetModules(); return (await import("./ledger")).ledger; }`, or the same with
 *   `jest.resetModules()`. Jest would also load tsoracle for each copy, which takes 5 MB. To prevent
 *   that, write `import * as app from "tsoracle/app"` and `jest.doMock("tsoracle/app", () => app)`,
 *   or use `jest.unstable_mockModule` for ES modules.
 * @throws Error if the invariant fails, a command throws anything but a refusal, a node stops with
 * an error, or a call has no answer after two virtual minutes. Its message lists the events of the
 * smallest case that was found, and a way to repeat it. The check also throws if a command never
 * succeeded, because it would prove nothing about that command.
 * @throws OracleError TSO_INVALID_OPTION, also if the module cannot be copied
 * @category Start here
 */
export function checkFailovers<M extends Machine = UntypedMachine>(
  machine: M | URL | string | (() => M | Promise<M>),
  options: CheckFailoversOptions<NoInfer<M>>,
): Promise<FailoverReport<keyof M["commands"]>>;
export async function checkFailovers(machine: unknown, options: Options): Promise<FailoverReport> {
  checkOptions(options);
  const fc = await importFastCheck("checkFailovers");
  const defaults = fc.readConfigureGlobal() ?? {};
  const { invariant, strict = true, runs = defaults.numRuns, path } = options;
  const givenSeed = options.seed ?? defaults.seed;
  const replayed = path === undefined ? undefined : parsePath(path, givenSeed);
  const seed = givenSeed ?? randomInt(2 ** 31);

  const supply = await MachineSupply.open(machine, options.exportName);
  checkCommands(options, supply.commands);
  const inputs = new Inputs(fc, options, supply.commands);
  const subject = { supply, inputs, invariant, isStrict: strict, startDate: options.startDate };
  return replayed === undefined ? search(subject, seed, runs) : replay(subject, seed, replayed);
}

/** Runs the cases of a seed, and shrinks the first one that fails. */
async function search(
  subject: Subject,
  seed: number,
  runs: number | undefined,
): Promise<FailoverReport> {
  const tally = new Tally(subject.supply.commands);
  const countRuns = (): number => runs ?? (tally.hasUnproven ? RUNS_WHILE_UNPROVEN : RUNS);
  for (let number = 1; number <= countRuns(); number++) {
    const { plan } = findPlan(seed, number);
    const outcome = await runPlan(subject, plan);
    if (outcome.status === "failed") {
      const smallest = await findSmallest(subject, plan, outcome);
      const path = formatPath({ number, plan: smallest.plan });
      throw createFailureError(smallest.failure, seed, path);
    }
    tally.add(outcome.history);
  }
  tally.checkProven(seed);
  return tally.report;
}

/** A replayed case need not contain every command. */
async function replay(
  subject: Subject,
  seed: number,
  replayed: NumberedPlan,
): Promise<FailoverReport> {
  const outcome = await runPlan(subject, replayed.plan);
  if (outcome.status === "failed") throw createFailureError(outcome, seed, formatPath(replayed));
  const tally = new Tally(subject.supply.commands);
  tally.add(outcome.history);
  return tally.report;
}

async function findSmallest(
  subject: Subject,
  { seed, rounds }: Plan,
  failure: Failure,
): Promise<{ readonly plan: Plan; readonly failure: Failure }> {
  // The later rounds never ran. A path needs one round, even if the cluster did not start.
  const reached: Plan = { seed, rounds: rounds.slice(0, Math.max(failure.history.rounds, 1)) };
  let smallest = { plan: reached, failure };
  await shrink(reached, async (plan) => {
    const outcome = await runPlan(subject, plan);
    if (outcome.status === "failed") smallest = { plan, failure: outcome };
    return outcome.status === "failed";
  });
  return smallest;
}

/** @throws OracleError if a generator or the invariant is unusable, which no shrinking explains */
async function runPlan(subject: Subject, plan: Plan): Promise<Outcome> {
  await subject.supply.fill(countStarts(plan));
  const history = new History();
  try {
    await Case.run(subject, plan, history);
    return { status: "passed", history };
  } catch (error) {
    if (error instanceof OracleError && error.code.startsWith("TSO_INVALID_")) throw error;
    return { status: "failed", error, history };
  }
}
