import { setTimeout as delay } from "node:timers/promises";

/**
 * How the server waits and measures time: in real time, or in a simulation's. The time of day comes
 * from the `clock` option.
 */
export interface Timers {
  /** ms since any moment, with fractions. Never goes back, whatever happens to the time of day. */
  now(): number;
  /** Calls `run` once the event loop has read everything that arrived together. */
  soon(run: () => void): void;
  /** Calls `run` every `ms`. Returns the function that stops it. */
  every(ms: number, run: () => void): () => void;
  /** Returns after `ms` or when `signal` is aborted, whichever is first. */
  wait(ms: number, signal: AbortSignal): Promise<void>;
}

/** Real time. These timers do not keep the process running. */
export const realTimers: Timers = {
  now: () => performance.now(),
  soon: setImmediate,
  every: (ms, run) => {
    const timer = setInterval(run, ms).unref();
    return () => clearInterval(timer);
  },
  // `delay` rejects only when it is aborted
  wait: (ms, signal) => delay(ms, undefined, { signal, ref: false }).catch(() => undefined),
};

/**
 * For a server whose time of day comes from a clock of its host, as in a test: its leases last by
 * that clock, too, as long as it moves forward.
 */
export function timersOf(clock: () => number): Timers {
  let latest = 0;
  const now = (): number => {
    try {
      latest = Math.max(latest, clock());
    } catch {
      // the gate reads the clock as well, and stops the server
    }
    return latest;
  };
  return { ...realTimers, now };
}
