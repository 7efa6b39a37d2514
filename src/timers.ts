/** Clocks and timers: the interfaces that simulations implement, and the real ones. */

/** A clock with timers for a node of the log: the system's, or a simulation's. */
export interface PeerTimers {
  /**
   * Milliseconds since any moment, with fractions. Never goes back, but may stand still while the
   * machine sleeps.
   */
  now(): number;
  /**
   * Calls `run` once after `ms`; up to a millisecond early, as Node's timers do. Does not keep the
   * process alive.
   * @returns a function that cancels it.
   */
  after(ms: number, run: () => void): () => void;
  /** Calls `run` once the event loop has read everything that arrived together. */
  soon(run: () => void): void;
}

/** The server's timers do not keep the process alive. The time of day is its `clock` option. */
export interface ServerTimers extends Pick<PeerTimers, "now" | "soon"> {
  /** Calls `run` every `ms`. Returns the function that stops it. */
  every(ms: number, run: () => void): () => void;
  /** Returns after `ms` or when `signal` is aborted, whichever is first. */
  wait(ms: number, signal: AbortSignal): Promise<void>;
}

export interface ClientTimers extends Pick<PeerTimers, "now" | "after"> {
  /** Milliseconds since 1970. This clock runs while the machine sleeps, but it can be set back. */
  wall(): number;
  /** Like `after`, but keeps the process alive, because a caller is waiting. */
  afterKeepingAlive(ms: number, run: () => void): () => void;
}

export type Timers = PeerTimers & ServerTimers & ClientTimers;

export const realTimers: Timers = {
  now: () => performance.now(),
  wall: () => Date.now(),
  soon: (run) => void setImmediate(run),
  after: (ms, run) => {
    const timer = setTimeout(run, Math.max(1, ms)).unref(); // Node warns of a negative time
    return () => clearTimeout(timer);
  },
  afterKeepingAlive: (ms, run) => {
    const timer = setTimeout(run, Math.max(1, ms));
    return () => clearTimeout(timer);
  },
  every: (ms, run) => {
    const timer = setInterval(run, ms).unref();
    return () => clearInterval(timer);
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
 * Runs `work` with a signal that is aborted with any of `signals`, after `ms`, and when the work
 * has ended. `AbortSignal.any` keeps memory in some releases of Node 20.
 */
export async function within<T>(
  signals: readonly AbortSignal[],
  work: (signal: AbortSignal) => Promise<T>,
  ms?: number,
): Promise<T> {
  const until = new AbortController();
  const end = (): void => until.abort();
  for (const signal of signals)
    if (signal.aborted) end();
    else signal.addEventListener("abort", end);
  const timer = ms === undefined ? undefined : setTimeout(end, ms);
  try {
    return await work(until.signal);
  } finally {
    clearTimeout(timer);
    for (const signal of signals) signal.removeEventListener("abort", end);
    end();
  }
}

/**
 * For a server whose time of day comes from a clock of its host, as in a test: its leases last by
 * that clock, too, as long as it moves forward.
 */
export function timersOf(clock: () => number): ServerTimers {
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
