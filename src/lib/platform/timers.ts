/** Clock and timer interfaces, which simulations also implement, and their real implementation. */
import { cancelTimer, soon } from "./schedulers.ts";

/** The clock and timers of a log node, either real or simulated. */
export interface PeerTimers {
  /**
   * Returns fractional milliseconds since an arbitrary origin. The value never decreases, but it
   * may stop advancing while the machine is suspended.
   */
  now(): number;
  /**
   * Calls `run` once after `ms`. Like Node's timers, it may fire up to a millisecond early. It does
   * not keep the process alive.
   * @returns a function that cancels the timer.
   */
  after(ms: number, run: () => void): () => void;
  /** Calls `run` after the event loop has processed the I/O of its current turn. */
  soon(run: () => void): void;
  /**
   * Keeps the process alive until the returned function is called. Without this method, a running
   * node does not prevent the process from exiting.
   */
  keepAlive?(): () => void;
}

/** The server's timers, which do not keep the process alive. Wall time comes from `clock`. */
export interface ServerTimers extends Pick<PeerTimers, "now" | "soon"> {
  /** Calls `run` every `ms`. Returns a function that stops the timer. */
  every(ms: number, run: () => void): () => void;
  /** Returns after `ms` or when `signal` is aborted, whichever is first. */
  wait(ms: number, signal: AbortSignal): Promise<void>;
}

export interface ClientTimers extends Pick<PeerTimers, "now" | "after" | "soon"> {
  /** Returns ms since the Unix epoch. This clock advances during suspend, but can be set back. */
  wall(): number;
  /** Like `after`, but keeps the process alive, because a caller is waiting. */
  afterKeepingAlive(ms: number, run: () => void): () => void;
}

export type Timers = PeerTimers & ServerTimers & ClientTimers;

/** Clocks and timeouts are looked up at each use, so that tests can fake them. */
export const realTimers: Timers = {
  now: () => performance.now(),
  wall: () => Date.now(),
  soon,
  after: (ms, run) => {
    // Node warns about a negative delay, and truncates a fraction. A caller that waits for a fixed
    // time would then usually wake up too early, and need a second timer.
    const timer = setTimeout(run, Math.max(1, Math.ceil(ms))).unref();
    return () => cancelTimer(timer, clearTimeout);
  },
  afterKeepingAlive: (ms, run) => {
    const timer = setTimeout(run, Math.max(1, ms));
    return () => cancelTimer(timer, clearTimeout);
  },
  keepAlive: () => {
    const timer = setInterval(() => undefined, 2 ** 30);
    return () => cancelTimer(timer, clearInterval);
  },
  every: (ms, run) => {
    const timer = setInterval(run, ms).unref();
    return () => cancelTimer(timer, clearInterval);
  },
  wait: (ms, signal) => waitWith(realTimers.after, ms, signal),
};

/** Waits for `ms` and keeps the process alive. Returns false, early, if `signal` is aborted. */
export async function pause(ms: number, signal: AbortSignal): Promise<boolean> {
  await waitWith(realTimers.afterKeepingAlive, ms, signal);
  return !signal.aborted;
}

/** Implements `ServerTimers.wait` with the given timer. */
export function waitWith(
  after: PeerTimers["after"],
  ms: number,
  signal: AbortSignal,
): Promise<void> {
  if (signal.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const end = (): void => {
      cancel();
      signal.removeEventListener("abort", end);
      resolve();
    };
    const cancel = after(ms, end);
    signal.addEventListener("abort", end);
  });
}

/**
 * Runs `work` with a signal that is aborted when any of `signals` is, after `ms`, or when the work
 * finishes.
 */
export async function within<T>(
  signals: readonly AbortSignal[],
  work: (signal: AbortSignal) => Promise<T>,
  ms?: number,
): Promise<T> {
  const until = new AbortController();
  const end = (): void => until.abort();
  for (const signal of signals) {
    if (signal.aborted) end();
    else signal.addEventListener("abort", end);
  }
  const timer = ms === undefined ? undefined : setTimeout(end, ms);
  try {
    return await work(until.signal);
  } finally {
    cancelTimer(timer, clearTimeout);
    for (const signal of signals) signal.removeEventListener("abort", end);
    end();
  }
}

/**
 * Returns timers for a server with a custom clock, as in a test. Leases then age by that clock too,
 * whenever it moves forward.
 */
export function createClockTimers(clock: () => number): ServerTimers {
  let latest = 0;
  const now = (): number => {
    try {
      latest = Math.max(latest, clock());
    } catch {
      // The gate also reads the clock, and stops the server if that fails.
    }
    return latest;
  };
  return { ...realTimers, now };
}
