/** Linearizable reads, and waiting for a change. */

import { Aborts } from "../base/aborts.ts";
import { OracleError } from "../base/errors.ts";
import { withResolvers } from "../base/resolvers.ts";
import type { CallLimits } from "../client/limits.ts";
import { captureContext } from "../context.ts";
import type { ReplicatedLog } from "../log.ts";
import { NotReady } from "../machine/indexes.ts";
import type { PeerTimers } from "../timers.ts";

const READS_MAX = 16_384;
/** The pause after a barrier has failed for lack of a leader, in ms. */
const RETRY_MS = 50;
/** The time for which an iteration and its consumer may keep the event loop busy, in ms. */
const PACE_MS = 2;

/** Lets other work run between the steps of an iteration. It throws after an abort or a stop. */
export type Pace = () => Promise<void> | undefined;

interface Read {
  /** Whether the local state includes everything that was decided before the read began. */
  isCurrent: boolean;
  /** Settles the read if its condition holds. */
  evaluate(): void;
  reject(reason: unknown): void;
}

export class Reads {
  readonly #log: Pick<ReplicatedLog, "barrier">;
  readonly #timers: PeerTimers;
  readonly #isMigrating: () => boolean;
  readonly #aborts = new Aborts();
  readonly #reads = new Set<Read>();
  #failure: OracleError | undefined;

  constructor(log: Pick<ReplicatedLog, "barrier">, timers: PeerTimers, isMigrating: () => boolean) {
    this.#isMigrating = isMigrating;
    this.#log = log;
    this.#timers = timers;
  }

  /** Calls `read` once the state is current, and after each later change until `accepts` is true. */
  async until<T>(read: () => T, accepts: (value: T) => boolean, limits: CallLimits): Promise<T> {
    this.#checkRoom();
    let notReady: NotReady | undefined;
    const { deadlineMs, signal } = limits;
    const runAsCaller = captureContext();
    const { promise, resolve, reject } = withResolvers<T>();
    const waiting: Read = {
      isCurrent: false,
      evaluate: () => {
        if (this.#isMigrating()) return;
        try {
          notReady = undefined;
          const value = runAsCaller(read);
          if (!accepts(value)) return;
          this.#reads.delete(waiting);
          resolve(value);
        } catch (error) {
          if (error instanceof NotReady) notReady = error;
          else waiting.reject(error);
        }
      },
      reject: (reason) => {
        this.#reads.delete(waiting);
        reject(reason);
      },
    };
    const stopTimer = this.#timers.after(deadlineMs, () =>
      waiting.reject(
        waiting.isCurrent
          ? (notReady ??
              new OracleError(
                "TSO_DEADLINE",
                `${this.#isMigrating() ? "a migration did not finish" : "the condition did not hold"} within ${deadlineMs} ms`,
              ))
          : new OracleError(
              "TSO_NO_LEADER",
              `no leader confirmed the read within ${deadlineMs} ms`,
            ),
      ),
    );
    const forgetSignal = signal && this.#aborts.on(signal, () => waiting.reject(signal.reason));
    this.#reads.add(waiting);
    this.#passBarrier(waiting);
    try {
      return await promise;
    } finally {
      stopTimer();
      forgetSignal?.();
    }
  }

  /** Resolves after the next change. It has no deadline, because an idle feed is not a failure. */
  async nextChange(signal: AbortSignal | undefined): Promise<void> {
    this.#checkRoom();
    this.#checkWanted(signal);
    const { promise, resolve, reject } = withResolvers<void>();
    const waiting: Read = { isCurrent: true, evaluate: resolve, reject };
    const forgetSignal = signal && this.#aborts.on(signal, () => reject(signal.reason));
    this.#reads.add(waiting);
    try {
      await promise;
    } finally {
      this.#reads.delete(waiting);
      forgetSignal?.();
    }
  }

  createPace(signal: AbortSignal | undefined): Pace {
    let since = this.#timers.now();
    return () => {
      this.#checkWanted(signal);
      if (this.#timers.now() - since < PACE_MS) return undefined;
      return new Promise<void>((resolve) => this.#timers.soon(resolve)).then(() => {
        since = this.#timers.now();
      });
    };
  }

  onChange(): void {
    for (const read of this.#reads) if (read.isCurrent) read.evaluate();
  }

  fail(error: OracleError): void {
    this.#failure = error;
    for (const read of this.#reads) read.reject(error);
  }

  #checkRoom(): void {
    if (this.#reads.size === READS_MAX)
      throw new OracleError("TSO_OVERLOADED", `${READS_MAX} reads are waiting, which is the limit`);
  }

  #checkWanted(signal: AbortSignal | undefined): void {
    signal?.throwIfAborted();
    if (this.#failure !== undefined) throw this.#failure;
  }

  #passBarrier(read: Read): void {
    if (!this.#reads.has(read)) return;
    this.#log.barrier().then(
      () => {
        read.isCurrent = true;
        if (this.#reads.has(read)) read.evaluate();
      },
      (error: unknown) => {
        if (error instanceof OracleError && error.code === "TSO_NO_LEADER")
          this.#timers.after(RETRY_MS, () => this.#passBarrier(read));
        else read.reject(error);
      },
    );
  }
}
