/** Generates commands between which the clock jumps, for `checkMachine`. */
import type * as FastCheck from "fast-check";
import { unreachable } from "../../lib/base/invariant.ts";
import { START_MS, STEP_MS } from "../environment.ts";
import type { Step } from "./replicas.ts";

export interface DatedStep extends Step {
  readonly nowMs: number;
}

const JUMPS = ["midnight", "end of month", "New Year"] as const;
type Jump = (typeof JUMPS)[number];

/** Each sequence draws a limit up to this one, so that some have many commands on one day. */
const JUMPS_MAX = 8;

export function generateDatedSteps(
  fc: Pick<typeof FastCheck, "array" | "constant" | "constantFrom" | "nat" | "oneof" | "tuple">,
  step: FastCheck.Arbitrary<Step>,
  length: FastCheck.ArrayConstraints,
): FastCheck.Arbitrary<readonly DatedStep[]> {
  // Shrinking removes the jumps that a failure does not need.
  const jump = fc.oneof(
    { withCrossShrink: true },
    { arbitrary: fc.constant(undefined), weight: 3 },
    { arbitrary: fc.constantFrom(...JUMPS), weight: 1 },
  );
  return fc
    .tuple(fc.array(fc.tuple(step, jump), length), fc.nat(JUMPS_MAX))
    .map(([steps, limit]) => assignDates(steps, limit));
}

function assignDates(
  steps: readonly (readonly [Step, Jump | undefined])[],
  limit: number,
): DatedStep[] {
  let nowMs = START_MS;
  let jumps = 0;
  return steps.map(([step, jump]) => {
    nowMs += STEP_MS;
    if (jump !== undefined && jumps < limit) {
      nowMs = findNext(jump, new Date(nowMs));
      jumps++;
    }
    return { ...step, nowMs };
  });
}

function findNext(jump: Jump, now: Date): number {
  const year = now.getUTCFullYear();
  const month = now.getUTCMonth();
  switch (jump) {
    case "midnight":
      return Date.UTC(year, month, now.getUTCDate() + 1);
    case "end of month":
      return Date.UTC(year, month + 1) - STEP_MS;
    case "New Year":
      return Date.UTC(year + 1, 0);
    default:
      return unreachable(jump);
  }
}
