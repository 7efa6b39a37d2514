/** The time limits of a property. */
import fc from "fast-check";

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

/**
 * Interrupts a property at the first of these limits. The runner's timeout would report neither the
 * seed nor a failure that is still being shrunk.
 */
export function interruptAt<Ts>({ totalMs, caseMs, shrinkMs }: TimeLimits): fc.Plugin<Ts> {
  return () => {
    const endsAt = now() + totalMs;
    let shrinksUntil = Number.POSITIVE_INFINITY;
    const noteFailure = <Outcome>(outcome: Outcome): Outcome => {
      const isFailure = outcome !== null && !fc.PreconditionFailure.isFailure(outcome);
      if (isFailure) shrinksUntil = Math.min(shrinksUntil, now() + shrinkMs);
      return outcome;
    };
    return {
      decorateRun: (run) => (value) => {
        const leftMs = endsAt - now();
        if (leftMs <= 0 || now() >= shrinksUntil) return createInterruption();
        const outcome = run(value);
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
