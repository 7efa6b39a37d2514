import { AsyncResource } from "node:async_hooks";
import { soon } from "../../lib/platform/schedulers.ts";
import { type PeerTimers, type Timers, waitWith } from "../../lib/platform/timers.ts";

interface Timer {
  readonly at: number;
  readonly run: () => void;
  /** The async context in which the timer was set. */
  readonly context: AsyncResource;
}

/**
 * Virtual time for all code in this process. It advances only when no other work is pending, so a
 * slow machine never makes a timer fire early. A callback runs in the async context in which its
 * timer was set.
 */
export class IdleTimers implements PeerTimers {
  readonly #timers = new Set<Timer>();
  #now = 0;
  /** Callbacks of `soon` that have not run yet. No timer fires before them. */
  #soonPending = 0;
  #isScheduled = false;
  #isFrozen = false;

  now(): number {
    return this.#now;
  }

  after(ms: number, run: () => void): () => void {
    const timer = { at: this.#now + ms, run, context: new AsyncResource("tsoracle-timer") };
    this.#timers.add(timer);
    this.#scheduleTurn();
    return () => this.#timers.delete(timer);
  }

  soon(run: () => void): void {
    this.#soonPending += 1;
    soon(() => {
      this.#soonPending -= 1;
      if (!this.#isFrozen) run();
    });
  }

  /** Jumps ahead. The timers that become due fire late, in their original order. */
  skip(ms: number): void {
    this.#now += ms;
  }

  /** Stops time permanently, so that no further callback runs. */
  freeze(): void {
    this.#isFrozen = true;
  }

  /**
   * Runs one timer per event loop iteration, so that code awaiting its effects resumes before the
   * next timer fires.
   */
  #scheduleTurn(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    soon(() => {
      this.#isScheduled = false;
      if (this.#isFrozen) return;
      if (this.#soonPending === 0) this.#runNext();
      if (this.#timers.size > 0) this.#scheduleTurn();
    });
  }

  #runNext(): void {
    let first: Timer | undefined;
    for (const timer of this.#timers) if (first === undefined || timer.at < first.at) first = timer;
    if (first === undefined) return;
    this.#timers.delete(first);
    this.#now = Math.max(this.#now, first.at);
    first.context.runInAsyncScope(first.run);
  }
}

/** The default date at which virtual time begins, ms since 1970. */
export const WALL_MS = 1_800_000_000_000;

/** Derives the timers of a server and of a client from the virtual ones of a node. */
export function extendTimers(timers: PeerTimers): Timers {
  const after: Timers["after"] = (ms, run) => timers.after(ms, run);
  return {
    now: () => timers.now(),
    wall: () => WALL_MS + timers.now(),
    soon: (run) => timers.soon(run),
    after,
    afterKeepingAlive: after,
    every: (ms, run) => {
      const next = (): void => {
        stop = after(ms, next);
        run();
      };
      let stop = after(ms, next);
      return () => stop();
    },
    wait: (ms, signal) => waitWith(after, ms, signal),
  };
}
