/** Applies an entry again on restored copies of the machine, as a node does after a restart. */

import { messageOf } from "../../../lib/base/errors.ts";
import type { AppliedAt, StateMachine } from "../../../log.ts";
import { type Environment, runIn } from "../../environment.ts";
import { runCommand } from "../command-failure.ts";
import { describeDifference, requireEqualStates } from "../differences.ts";
import { Violation } from "../observed.ts";
import { formatOutcome, type Halves } from "./halves.ts";

/** These zones are more than 24 hours apart, so every instant has two different local dates. */
const WEST = "Etc/GMT+12";
const EAST = "Pacific/Chatham";
/** About 400 days, which changes the year, the month, the day and the time. */
const LATER_MS = 34_567_891_234;

export interface NamedEntry {
  readonly entry: Uint8Array;
  readonly at: AppliedAt;
  /** The user's command and its slot, for messages. */
  readonly name: string;
}

interface Effect {
  readonly result: string;
  readonly state: string;
}

/** Applies the entry to `copy`, and compares its effect with the reference's. @throws Violation */
export function checkReplay<M extends StateMachine>(
  { entry, at, name }: NamedEntry,
  copy: Halves<M>,
  state: (machine: Halves<M>) => string,
  expected: Effect,
): void {
  const where = "in a later replay on a restored snapshot";
  const found = runCommand(
    () => `${name}, ${where}`,
    () => ({ result: formatOutcome(copy.apply(entry, at)), state: state(copy) }),
  );
  requireEqualEffects(`${name} has the same effect ${where}`, found, expected);
}

/**
 * Compares two copies with each other, not with the reference. The verdict then depends neither on
 * the computer's time zone, nor on whether a correct machine notices that `Date` is replaced, as
 * `value.constructor === Date` does. `Math.random` is not seeded, because it already differs between
 * the copies, and a seed would repeat the random names that a test gives to scratch tables or files.
 * @throws Violation
 */
export function checkClocks<M extends StateMachine>(
  { entry, at, name }: NamedEntry,
  restore: () => Halves<M>,
  state: (machine: Halves<M>) => string,
): void {
  const replayIn = (environment: Environment): Effect => {
    try {
      const { copy, outcome } = runIn(environment, () => {
        const copy = restore();
        return { copy, outcome: copy.apply(entry, at) };
      });
      // `state` belongs to the test, so it may format dates in the local time zone.
      return { result: formatOutcome(outcome), state: state(copy) };
    } catch (error) {
      return { result: `threw: ${messageOf(error)}`, state: "" };
    }
  };
  // One copy has today's date, because a faulty rule may hold only in the year of its writing.
  const nowMs = Date.now();
  requireEqualEffects(
    `${name} has the same effect with another date, time zone and Math.random`,
    replayIn({ nowMs: nowMs + LATER_MS, timeZone: EAST }),
    replayIn({ nowMs, timeZone: WEST }),
  );
}

function requireEqualEffects(claim: string, found: Effect, expected: Effect): void {
  if (found.result !== expected.result) {
    throw new Violation(
      "equal-results",
      `${claim}: the results ${describeDifference(found.result, expected.result)}`,
      { found: found.result, expected: expected.result },
    );
  }
  requireEqualStates("equal-state", claim, { found: found.state, expected: expected.state });
}
