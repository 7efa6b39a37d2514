/** Gathers calls that arrive in consecutive turns, because a socket is read in small slices. */
import type { ServerTimers } from "../../lib/platform/timers.ts";

/** A burst that keeps growing is submitted by the first turn that ends after this time, in ms. */
const GATHER_MS = 4;

/** Follows a burst's first call. Flushes after the first turn in which `count` has not risen. */
export function gatherBurst(timers: ServerTimers, count: () => number, flush: () => void): void {
  const until = timers.now() + GATHER_MS;
  const check = (seen: number): void =>
    timers.soon(() => (count() > seen && timers.now() < until ? check(count()) : flush()));
  check(1);
}
