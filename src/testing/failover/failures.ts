/** Tracks the failures that are armed in each simulated process, and injects them when due. */
import { messageOf } from "../../lib/base/errors.ts";
import {
  FAILPOINT_SITES,
  type FailpointName,
  type FailpointSite,
} from "../../lib/base/failpoint-sites.ts";
import type { FailpointResult } from "../../lib/base/failpoints.ts";
import { canWait, createFailureError, quotesInjectedFailure } from "../failpoints/arm.ts";
import type { FailurePlan, ScheduledFailure } from "../failpoints/schedule.ts";
import type { VirtualProcess } from "./virtual-process.ts";

interface FailureEffects {
  readonly kill: (process: VirtualProcess) => void;
  /** Suspends an entire process for `ms` milliseconds. */
  readonly sleep: (process: VirtualProcess, ms: number) => void;
  /** Waits for `ms` milliseconds of virtual time. */
  readonly pass: (ms: number) => Promise<void>;
}

const DEFAULT_DELAY_MS = 100;
const NEVER = new Promise<never>(() => undefined);

export class ProcessFailures {
  /** The number of times that each failpoint was reached. */
  readonly reached = new Map<FailpointName, number>();
  /** The number of failures injected at each failpoint. */
  readonly happened = new Map<FailpointName, number>();
  readonly #effects: FailureEffects;
  readonly #plans = new Map<VirtualProcess, FailurePlan[]>();
  readonly #stalled = new Set<() => void>();
  /** The processes in which a failpoint has thrown an error. */
  readonly #failed = new WeakSet<VirtualProcess>();

  constructor(effects: FailureEffects) {
    this.#effects = effects;
  }

  arm(process: VirtualProcess, plan: FailurePlan): void {
    this.#plans.set(process, [...(this.#plans.get(process) ?? []), plan]);
  }

  disarm(process: VirtualProcess): void {
    this.#plans.delete(process);
  }

  /** Disarms every failure and releases all stalls. */
  clear(): void {
    this.#plans.clear();
    this.release();
  }

  /** Releases all stalls. */
  release(): void {
    for (const release of [...this.#stalled]) release();
  }

  /** Whether `error` reports a failure that was injected into this process. */
  explains(process: VirtualProcess, error: unknown): boolean {
    return this.#failed.has(process) && quotesInjectedFailure(messageOf(error));
  }

  /** Called whenever a process reaches a failpoint. */
  visit(site: FailpointName, process: VirtualProcess): FailpointResult | Promise<FailpointResult> {
    if (process.isOver) return afterDeath(site);
    this.reached.set(site, (this.reached.get(site) ?? 0) + 1);
    for (const plan of this.#plans.get(process) ?? []) {
      const failure = plan.reach(site);
      if (failure === undefined) continue;
      this.happened.set(site, (this.happened.get(site) ?? 0) + 1);
      return this.#carryOut(failure, process);
    }
    return undefined;
  }

  #carryOut(
    failure: ScheduledFailure,
    process: VirtualProcess,
  ): FailpointResult | Promise<FailpointResult> {
    const { site, action, ms = DEFAULT_DELAY_MS } = failure;
    switch (action) {
      case "kill":
        this.#effects.kill(process);
        return afterDeath(site);
      case "throw":
      case "error":
        this.#failed.add(process);
        return Promise.reject(createFailureError(failure));
      case "stall":
        return new Promise((resolve) => {
          const release = (): void => {
            this.#stalled.delete(release);
            resolve();
          };
          this.#stalled.add(release);
        });
      case "delay":
        if (canWait(site)) return this.#effects.pass(ms);
        this.#effects.sleep(process, ms);
        return undefined;
      default:
        return action satisfies "drop";
    }
  }
}

/**
 * The code of a dead process keeps running here, but must have no effect. If the site can handle an
 * error, it receives one so that the code stops. Otherwise, it skips the step or waits forever.
 */
function afterDeath(site: FailpointName): FailpointResult | Promise<FailpointResult> {
  if (!canWait(site)) return "drop";
  const { actions }: FailpointSite = FAILPOINT_SITES[site];
  return actions.includes("throw") ? Promise.reject(new Error("the process is dead")) : NEVER;
}
