/** Starts calls at random times with a fixed average rate, whether or not earlier ones have ended. */
import { Alarm, readClock } from "./alarm.ts";

export interface Timing {
  /** When the call was due, by `readClock`. */
  readonly dueMs: number;
  /** Counted from then, so it includes the time for which this process was too busy to call. */
  readonly latencyUs: number;
}

/** The number of calls that are scheduled ahead. */
const AHEAD = 16;

let starting: Promise<Alarm> | undefined;

/**
 * The intervals are exponentially distributed, as with `pgbench --rate`.
 * @param isOver is asked before each call is scheduled, with the ms since the start
 */
export async function runArrivals(
  call: () => Promise<unknown>,
  perSecond: number,
  isOver: (elapsedMs: number) => boolean,
): Promise<readonly Timing[]> {
  starting ??= Alarm.start();
  const alarm = await starting;
  const timings: Timing[] = [];
  const began = readClock();
  let lastDueMs = began;
  let unfinished = 0;
  return new Promise((resolve, reject) => {
    const schedule = (): void => {
      lastDueMs += (-Math.log(1 - Math.random()) * 1_000) / perSecond;
      const dueMs = lastDueMs;
      if (isOver(dueMs - began)) return;
      unfinished += 1;
      alarm.at(dueMs, () => {
        call().then(() => {
          timings.push({ dueMs, latencyUs: (readClock() - dueMs) * 1_000 });
          unfinished -= 1;
          if (unfinished === 0) resolve(timings);
        }, reject);
        schedule();
      });
    };
    for (let count = 0; count < AHEAD; count++) schedule();
    if (unfinished === 0) resolve(timings);
  });
}
