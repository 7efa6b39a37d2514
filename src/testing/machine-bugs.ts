/** Tells a user that copies of their state machine have diverged, and what to look for. */

import { GUIDE } from "../envelope/verdicts.ts";

const BLAME = "a bug in your state machine, not in tsoracle";
const SUSPECTS =
  "Look for a check or an apply that reads the clock, a random number or a variable outside the machine, for an instance that is reused, for a rule that differs between nodes or starts, and for a snapshot that does not restore every key and value";
/** The checks of `simulateMachine` that compare two copies of a machine. */
const COMPARISONS = new Set(["equal-results", "equal-state", "snapshot-state"]);

/**
 * Explains the first of a simulated cluster's faults in which a witness has stopped a node, if
 * there is one. That fault names the machine and the entry.
 */
export function describeMachineBug(faults: readonly string[]): string | undefined {
  const fault = faults.find((each) => each.includes(GUIDE));
  if (fault === undefined) return undefined;
  return `${BLAME}, has stopped a node that decided an entry differently from its leader. ${SUSPECTS}. A test that expects this must empty faults.\n${fault}`;
}

/** @param check the name of a check of `simulateMachine` that has failed */
export function adviseOnViolation(check: string): string | undefined {
  return COMPARISONS.has(check) ? `this is ${BLAME}. ${SUSPECTS}` : undefined;
}
