/** The time limits of a property. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { messageOf } from "../../src/lib/base/errors.ts";

// A property may install fake timers.
const { setTimeout, clearTimeout } = globalThis;
const now = performance.now.bind(performance);

export interface TimeLimits {
  /** For all cases together. */
  readonly totalMs: number;
  /** For one case, which can be interrupted only if it is asynchronous. */
  readonly caseMs: number;
  /**
   * For shrinking, from the first failure. The running case may finish, because an abandoned
   * cluster would make later properties fail.
   */
  readonly shrinkMs: number;
}

export interface Checked<Ts> extends fc.RunDetailsCommon<Ts> {
  /** The description of a failure by fast-check. */
  readonly message: string | undefined;
}

/** Runs a property within time limits, and returns its result instead of throwing a failure. */
export async function checkWithin<Ts>(
  property: fc.Property<Ts>,
  parameters: fc.Parameters<Ts>,
  limits: TimeLimits,
): Promise<Checked<Ts>> {
  const results: fc.RunDetails<Ts>[] = [];
  const keepResult: fc.Plugin<Ts> = () => ({
    onAllRunsComplete: (each) => void results.push(each),
  });
  const message = await fc
    .assert(property, { ...parameters, plugins: [interruptAt(limits), keepResult] })
    .then(
      () => undefined,
      (error: unknown) => {
        if (!results[0]?.failed) throw error;
        return messageOf(error);
      },
    );
  const [result = assert.fail("fast-check reported no result")] = results;
  return { ...result, message };
}

/**
 * Interrupts a property at the first of these limits. The runner's timeout would report neither the
 * seed nor a failure that is still being shrunk.
 */
function interruptAt<Ts>({ totalMs, caseMs, shrinkMs }: TimeLimits): fc.Plugin<Ts> {
  return () => {
    const endsAt = now() + totalMs;
    let shrinksUntil = Number.POSITIVE_INFINITY;
    const noteFailure = <Outcome>(outcome: Outcome): Outcome => {
      const isFailure = outcome !== null && !fc.PreconditionFailure.isFailure(outcome);
      if (isFailure) shrinksUntil = Math.min(shrinksUntil, now() + shrinkMs);
      return outcome;
    };
    return {
      decorateRun: (run) => (value, context) => {
        const leftMs = endsAt - now();
        if (leftMs <= 0 || now() >= shrinksUntil) return createInterruption();
        const outcome = run(value, context);
        if (!(outcome instanceof Promise)) return noteFailure(outcome);
        return interruptAfter(Math.min(leftMs, caseMs), outcome.then(noteFailure));
      },
    };
  };
}

function interruptAfter<Outcome>(
  ms: number,
  outcome: Promise<Outcome>,
): Promise<Outcome | fc.PreconditionFailure> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => resolve(createInterruption()), ms);
    outcome.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

function createInterruption(): fc.PreconditionFailure {
  return new fc.PreconditionFailure(true);
}
