import { OracleError } from "../../lib/base/errors.ts";
import type { CallLimits } from "../limits.ts";
import type { RetryContext } from "../routing/retry.ts";

/**
 * Waits until another caller's `work` settles. Rejects only if the deadline passes or the signal is
 * aborted. `what` names the result of the work in the error.
 */
export function waitFor(
  { timers, aborts, leaders }: RetryContext,
  work: Promise<unknown>,
  what: string,
  { deadlineMs, givenMs = deadlineMs, signal }: CallLimits,
): Promise<void> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const late = (): OracleError =>
      new OracleError(
        "TSO_DEADLINE",
        leaders.withStoreError(`no ${what} within ${Math.ceil(givenMs)} ms`),
      );
    const stops = [timers.afterKeepingAlive(Math.max(1, deadlineMs), () => reject(late()))];
    if (signal !== undefined) stops.push(aborts.on(signal, () => reject(signal.reason)));
    const done = (): void => {
      for (const stop of stops) stop();
      resolve();
    };
    work.then(done, done);
  });
}
