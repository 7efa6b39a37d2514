/**
 * Repeats a request that JetStream has not answered. NATS delivers a request and its reply at most
 * once, and JetStream ignores or refuses requests while it elects a leader. A running node retries
 * by itself, but a single lost request would end a start.
 */
import { realTimers } from "../../../lib/platform/timers.ts";

/** An election begins 4 to 9 seconds after a leader's failure, and a split vote repeats that wait. */
const REPEAT_MS = 30_000;
const PAUSE_MS = 250;
/** The error code with which the JetStream API reports that it has no leader. */
const TEMPORARILY_UNAVAILABLE = 10_008;

/** A stream cannot be used yet, although JetStream has answered a query about it. */
export class NoLeaderError extends Error {}

/**
 * Runs `request` until it is answered, for at most `REPEAT_MS` after its first failure.
 * @param request must be safe to repeat, because an unanswered one may have taken effect
 * @param isTransient selects the errors after which it is repeated
 * @throws the error of the last attempt
 */
export async function repeatUntilAnswered<T>(
  request: () => Promise<T>,
  isTransient = isUnanswered,
): Promise<T> {
  let endsAt: number | undefined;
  for (;;) {
    try {
      return await request();
    } catch (error) {
      endsAt ??= realTimers.now() + REPEAT_MS;
      if (!isTransient(error) || realTimers.now() >= endsAt) throw error;
    }
    await new Promise<void>((resolve) => realTimers.afterKeepingAlive(PAUSE_MS, resolve));
  }
}

/**
 * Only a stream's leader subscribes to its subjects, so a message finds no subscriber during an
 * election. The client reports that as it does a server without JetStream, which is permanent, so
 * this test is only for a stream that is known to exist.
 */
export function isUnansweredByStream(error: unknown): boolean {
  return isUnanswered(error) || Object(error).cause?.isNoResponders?.() === true;
}

function isUnanswered(error: unknown): boolean {
  if (error instanceof NoLeaderError) return true;
  const { name, code } = Object(error);
  return name === "TimeoutError" || code === TEMPORARILY_UNAVAILABLE;
}
