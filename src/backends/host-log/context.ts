/** The state that the parts of one node share, and the waits that end when that node stops. */

import { randomUUID } from "node:crypto";
import { Aborts } from "../../lib/base/aborts.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { realTimers, type Timers } from "../../lib/platform/timers.ts";
import { Failures } from "./failures.ts";
import type { ResolvedOptions } from "./options.ts";
import { formatWriter } from "./record.ts";
import { Replica } from "./replica.ts";

/** The environment of a node, which tests simulate. */
export interface World {
  readonly timers: Timers;
  /** Returns a number in [0, 1). */
  readonly random: () => number;
  /** An ID that no other start of any node has. */
  readonly writer: string;
}

export function createWorld(): World {
  return { timers: realTimers, random: Math.random, writer: randomUUID() };
}

export class Context {
  readonly options: ResolvedOptions;
  readonly world: World;
  readonly replica: Replica;
  readonly aborts = new Aborts();
  /** Aborted when the node stops, with the failure or with TSO_CLOSED. */
  readonly stopping = new AbortController();
  readonly failures: Failures;
  /**
   * The state of the last applied entry when the node stopped:
   * - `kept`: the log still has it, as far as the node knows.
   * - `lost`: the log has provably lost it.
   * - `missing`: it is gone with all earlier entries, and no snapshot explains that as a trim.
   */
  tail: "kept" | "lost" | "missing" = "kept";

  constructor(options: ResolvedOptions, world: World) {
    options.machine.attachToHostLog?.(options);
    this.options = options;
    this.world = world;
    this.replica = new Replica(options);
    this.failures = new Failures(world.timers, options.logger, this.stopping.signal);
  }

  /** This node's name in its records. */
  get writer(): string {
    return formatWriter(this.replica.progress.generation, this.world.writer);
  }

  get isStopped(): boolean {
    return this.stopping.signal.aborted;
  }

  /** Waits for `work` until `signal` is aborted, even if the backend ignores that. */
  async until<T>(signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
    signal?.throwIfAborted();
    return this.aborts.until(signal, Promise.resolve(work()), () => Promise.reject(signal?.reason));
  }

  /** Waits for an operation of the backend, until `signal` is aborted or `ms` have passed. */
  async within<T>(
    ms: number,
    operation: string,
    work: () => Promise<T>,
    signal: AbortSignal = this.stopping.signal,
  ): Promise<T> {
    const late = new AbortController();
    const stopTimer = this.world.timers.afterKeepingAlive(ms, () =>
      late.abort(
        new OracleError("TSO_DEADLINE", `the backend's ${operation}() took over ${ms} ms`),
      ),
    );
    return this.until(signal, () => this.until(late.signal, work)).finally(stopTimer);
  }
}
