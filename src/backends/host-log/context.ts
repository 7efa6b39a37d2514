/** The state that the parts of one node share, and their calls of the backend. */

import { randomUUID } from "node:crypto";
import { inspect } from "node:util";
import { Aborts } from "../../lib/base/aborts.ts";
import { invalidOption, messageOf, OracleError } from "../../lib/base/errors.ts";
import { realTimers, type Timers } from "../../lib/platform/timers.ts";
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

/** The work whose failures a node reports, as its messages name it. */
export type Operation =
  | "append()"
  | "read()"
  | "loadSnapshot()"
  | "trim()"
  | "a snapshot"
  | "a round trip";

/** The advice of every error after which only a recovery helps. */
export const RECOVERY_ADVICE =
  "Check the backend's settings. If they are right, run recoverHostLog (docs/operations/own-log-recovery.md)";

/** The minimum interval between two warnings about one operation. */
const WARNING_MS = 10_000;

export class Context {
  readonly options: ResolvedOptions;
  readonly world: World;
  readonly replica: Replica;
  readonly aborts = new Aborts();
  /** Aborted when the node stops, with the failure or with TSO_CLOSED. */
  readonly stopping = new AbortController();
  /** The latest failure of each operation that has not succeeded since. */
  readonly failures = new Map<Operation, string>();
  /**
   * What had become of the last applied entry when the node stopped:
   * - `kept`: nothing, as far as the node knows.
   * - `lost`: the log has provably lost it.
   * - `missing`: it is gone with all earlier entries, and no snapshot explains that as a trim.
   */
  tail: "kept" | "lost" | "missing" = "kept";
  readonly #warnedAt = new Map<string, number>();

  constructor(options: ResolvedOptions, world: World) {
    options.machine.attachToHostLog?.(options);
    this.options = options;
    this.world = world;
    this.replica = new Replica(options);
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

  /** Records a failure after which the operation is repeated. */
  onFailure(operation: Operation, error: unknown): void {
    const now = this.world.timers.now();
    const failure = `${operation} failed: ${messageOf(error)}`;
    this.failures.set(operation, failure);
    if (this.isStopped || now < (this.#warnedAt.get(operation) ?? -WARNING_MS) + WARNING_MS) return;
    this.#warnedAt.set(operation, now);
    this.options.logger.warn({ event: "host-log-retrying", operation }, failure);
  }

  onSuccess(operation: Operation): void {
    this.failures.delete(operation);
  }

  /** Returns the failure of the backend that explains why an entry was not read in time. */
  explainTimeout(): string | undefined {
    const { failures } = this;
    return failures.get("append()") ?? failures.get("read()") ?? failures.get("loadSnapshot()");
  }
}

/** @throws OracleError TSO_INVALID_OPTION */
export function checkPosition(operation: string, position: number): void {
  if (Number.isSafeInteger(position) && position > 0) return;
  throw invalidOption(
    `the backend's ${operation}() returned the position ${inspect(position).slice(0, 100)}, but it must be a number from 1 to 2^53 - 1`,
  );
}

export function refuseChangedLog(evidence: string): OracleError {
  return new OracleError(
    "TSO_STORAGE",
    `${evidence}. The log has lost or reordered entries, or is not the one of the snapshot. This node has stopped, because it could repeat numbers. ${RECOVERY_ADVICE}`,
  );
}
