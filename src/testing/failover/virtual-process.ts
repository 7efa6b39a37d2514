/**
 * Simulated processes within one real process. The async context identifies the process that the
 * running code belongs to, so that a failpoint can fail in only one of them.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import { FAILPOINT_SITES, type FailpointName } from "../../lib/base/failpoint-sites.ts";
import { armFailpoint, type FailpointResult } from "../../lib/base/failpoints.ts";
import { captureContext, keepWhenDetached, runDetached } from "../../lib/platform/context.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";

/** Decides what happens when a process reaches a failpoint. */
export type Visit = (
  site: FailpointName,
  process: VirtualProcess,
) => FailpointResult | Promise<FailpointResult>;

const running = new AsyncLocalStorage<VirtualProcess>();
keepWhenDetached(running);

/** All code that `run` starts belongs to the process, with its promises, timers and callbacks. */
export class VirtualProcess {
  readonly #visit: Visit;
  readonly #ends: (() => void)[] = [];
  #isOver = false;
  #isAsleep = false;
  /** Events that arrived while the process was asleep. */
  readonly #waiting: { readonly socket: (() => void)[]; readonly timer: (() => void)[] } = {
    socket: [],
    timer: [],
  };

  constructor(visit: Visit) {
    this.#visit = visit;
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  run<T>(work: () => T): T {
    return running.run(this, work);
  }

  /**
   * Runs an event in the process. The event is queued while the process is suspended, and dropped
   * if it has exited. After a suspension, socket events run before timers.
   */
  deliver(event: () => void, from: "socket" | "timer" = "timer"): void {
    if (this.#isOver) return;
    // As in production, a timer keeps the context in which it was set, and a socket carries none.
    const runInContext = from === "timer" ? captureContext() : runDetached;
    const resume = (): void => runInContext(() => this.run(event));
    if (this.#isAsleep) this.#waiting[from].push(resume);
    else resume();
  }

  /** Suspends the process until `wake`, as SIGSTOP does. */
  sleep(): void {
    this.#isAsleep = true;
  }

  /** Resumes the process and runs each queued event in a separate event loop iteration. */
  wake(timers: PeerTimers): void {
    this.#isAsleep = false;
    const { socket, timer } = this.#waiting;
    for (const event of [...socket.splice(0), ...timer.splice(0)]) {
      timers.soon(() => this.deliver(event));
    }
  }

  /** Timers whose callbacks belong to this process. */
  timers(timers: PeerTimers): PeerTimers {
    return {
      now: () => timers.now(),
      after: (ms, run) => timers.after(ms, () => this.deliver(run)),
      soon: (run) => timers.soon(() => this.deliver(run)),
    };
  }

  /**
   * Calls `act` when the process exits, or immediately if it already has. Returns a function that
   * cancels the call.
   */
  onEnd(act: () => void): () => void {
    if (this.#isOver) act();
    else this.#ends.push(act);
    return () => {
      const index = this.#ends.indexOf(act);
      if (index >= 0) this.#ends.splice(index, 1);
    };
  }

  /** Stops the process, which receives no further events. */
  end(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    for (const act of this.#ends.splice(0)) act();
  }

  visit(site: FailpointName): FailpointResult | Promise<FailpointResult> {
    return this.#visit(site, this);
  }
}

/** Displaces the cluster that has armed the failpoints, if there is one. */
let displace: (() => void) | undefined;

/**
 * Arms every failpoint: a visit goes to the process whose code reached it, or to `outside` for code
 * that belongs to none. Returns a function that disarms them.
 * @param onDisplaced called if another caller takes the failpoints over before they are disarmed
 */
export function armProcesses(outside: VirtualProcess, onDisplaced: () => void): () => void {
  displace?.();
  const sites = Object.keys(FAILPOINT_SITES) as FailpointName[];
  const disarms = sites.map((site) =>
    armFailpoint(site, () => (running.getStore() ?? outside).visit(site)),
  );
  const disarmAll = (): void => {
    if (disarms.length > 0) displace = undefined;
    for (const disarm of disarms.splice(0)) disarm();
  };
  displace = () => {
    disarmAll();
    onDisplaced();
  };
  return disarmAll;
}
