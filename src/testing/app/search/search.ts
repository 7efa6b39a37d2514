/** Runs the sequences of `checkMachine` as a property of fast-check, which shrinks a failure. */
import type { Arbitrary, Random, Value } from "fast-check";
import { createPrng } from "../../../lib/base/prng.ts";
import { runDetached } from "../../../lib/platform/context.ts";
import { type Applied, checkCase, createScript, type Script, type Subject } from "../check-case.ts";
import { type FastCheck, runProperty } from "../fast-check.ts";
import type { Case } from "./case.ts";
import { Explorer, type Search } from "./explorer.ts";
import { shrinkCase } from "./shrink.ts";

export interface Failure {
  readonly error: unknown;
  /** The commands that had run. */
  readonly history: readonly Applied[];
  readonly failed: Case;
}

export interface SearchOptions {
  readonly seed: number;
  readonly runs: number;
  readonly onPassed: (history: readonly Applied[]) => Promise<void>;
}

/** Inputs that must stay equal cannot be shrunk one at a time, but each has many variants. */
const VARIANTS_MAX = 1_000;

/** Returns the simplest failure that shrinking finds, or undefined if every sequence passes. */
export async function findFailure(
  fc: FastCheck,
  subject: Subject,
  search: Search,
  { seed, runs, onPassed }: SearchOptions,
): Promise<Failure | undefined> {
  let last: Failure | undefined;
  const sequences = createArbitrary(fc, search, () => last);
  const report = await runProperty(fc, sequences, { seed, numRuns: runs }, async (createNext) => {
    const history: Applied[] = [];
    const failure = await runSequence(subject, createNext(), history);
    if (failure === undefined) return last === undefined ? onPassed(history) : undefined;
    last = failure;
    throw failure.error;
  });
  if (!report.failed || last !== undefined) return last;
  // A plugin or a global setting has ended the check.
  if (report.counterexample !== null) throw report.errorInstance;
  const cause = report.interrupted ? "reached its time limit" : "skipped too many cases";
  throw new Error(
    `fast-check ${cause} after ${report.numRuns} runs, and found no fault in the machine. Raise the time limit in fc.configureGlobal (interruptAfterTimeLimit or skipAllAfterTimeLimit), or pass fewer runs to checkMachine.`,
  );
}

/** @param history receives the commands that run */
export async function runSequence(
  subject: Subject,
  script: Script,
  history: Applied[],
): Promise<Failure | undefined> {
  try {
    await runDetached(() => checkCase(subject, script, history));
    return undefined;
  } catch (error) {
    const choices = history.map(({ choice }) => choice);
    const captureAt = Math.min(script.captureAt, choices.length);
    return { error, history, failed: { choices, captureAt } };
  }
}

/**
 * An explorer chooses its commands only while it runs, so fast-check's value cannot contain them.
 * fast-check always shrinks the sequence that failed last, which `getFailure` returns.
 */
function createArbitrary(
  fc: FastCheck,
  search: Search,
  getFailure: () => Failure | undefined,
): Arbitrary<() => Script> {
  let variants = 0;
  class Sequences extends fc.Arbitrary<() => Script> {
    generate(random: Random): Value<() => Script> {
      const seed = random.nextInt(0, 2 ** 31 - 1);
      return new fc.Value(() => new Explorer(search, createPrng(seed)), 0);
    }

    canShrinkWithoutContext(_: unknown): _ is () => Script {
      return false;
    }

    *shrink(_: unknown, lastEdit: unknown): Generator<Value<() => Script>, undefined> {
      const failed = getFailure()?.failed;
      if (failed === undefined) return;
      for (const { simpler, edit } of shrinkCase(failed, Number(lastEdit), search.inputs)) {
        variants += 1;
        if (variants > VARIANTS_MAX) return;
        yield new fc.Value(() => createScript(simpler), edit);
      }
    }
  }
  return new Sequences();
}
