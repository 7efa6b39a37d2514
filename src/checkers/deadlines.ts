/** Checks in a history that every call ended in time, without asking the client that made it. */
import type { Answered } from "./oracle.ts";

/** A call with a deadline. `respondedAt` is when it returned, with a result or with an error. */
export interface TimedCall extends Answered {
  /** The time that the call was allowed to take, ms. */
  readonly deadlineMs: number;
}

/**
 * A period in which the caller's process could not run: it was stopped, or got no processor on a
 * busy machine. No call can end then, so this time does not count against its deadline.
 */
export interface Standstill {
  readonly from: bigint;
  readonly to: bigint;
}

export interface DeadlineRules {
  /** How long after its deadline a call may end, ms. @defaultValue 250 */
  readonly slackMs?: number | undefined;
  /** Standstills of the process that made the calls. They must not overlap. @defaultValue none */
  readonly standstills?: readonly Standstill[] | undefined;
}

export interface DeadlineViolation<C> {
  readonly type: "late";
  readonly call: C;
  /** How long after its deadline the call ended, without the standstills in between, ms. */
  readonly lateMs: number;
}

/**
 * Finds the calls that ended later than `slackMs` after their deadline. All times are nanoseconds
 * of one clock. O(calls + late calls * standstills).
 */
export function checkDeadlines<C extends TimedCall>(
  calls: readonly C[],
  { slackMs = 250, standstills = [] }: DeadlineRules = {},
): readonly DeadlineViolation<C>[] {
  const found: DeadlineViolation<C>[] = [];
  for (const call of calls) {
    const sinceDue = (time: bigint): number =>
      Number(time - call.invokedAt) / 1e6 - call.deadlineMs;
    const endedMs = sinceDue(call.respondedAt);
    if (endedMs <= slackMs) continue;
    const standstillMs = standstills.reduce((sum, { from, to }) => {
      const overlapMs = Math.min(sinceDue(to), endedMs) - Math.max(sinceDue(from), 0);
      return sum + Math.max(overlapMs, 0);
    }, 0);
    const lateMs = endedMs - standstillMs;
    if (lateMs > slackMs) found.push({ type: "late", call, lateMs });
  }
  return found;
}
