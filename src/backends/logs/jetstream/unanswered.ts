/**
 * Repeats a query that JetStream has not answered. NATS delivers a request and its reply at most
 * once, and JetStream ignores or refuses requests while it elects a leader. A running node retries
 * by itself, but a single lost request would end a start.
 */
import { realTimers } from "../../../lib/platform/timers.ts";

/** An election begins 4 to 9 seconds after a leader's failure, and a split vote repeats that wait. */
const REPEAT_MS = 30_000;
const PAUSE_MS = 250;
/** The error code with which the JetStream API reports that it has no leader. */
const TEMPORARILY_UNAVAILABLE = 10_008;

/**
 * Runs `query` until it is answered, for at most `REPEAT_MS` after its first failure.
 * @param query must change nothing, because an unanswered request may have taken effect
 * @throws the error of the last attempt
 */
export async function repeatUntilAnswered<T>(query: () => Promise<T>): Promise<T> {
  let endsAt: number | undefined;
  for (;;) {
    try {
      return await query();
    } catch (error) {
      endsAt ??= realTimers.now() + REPEAT_MS;
      if (!isUnanswered(error) || realTimers.now() >= endsAt) throw error;
    }
    await new Promise<void>((resolve) => realTimers.afterKeepingAlive(PAUSE_MS, resolve));
  }
}

function isUnanswered(error: unknown): boolean {
  const { name, code } = Object(error);
  return name === "TimeoutError" || code === TEMPORARILY_UNAVAILABLE;
}
