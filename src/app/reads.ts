/** Linearizable reads, and waiting for a change. */
import { Aborts } from "../base/aborts.ts";
import { OracleError } from "../base/errors.ts";
import { withResolvers } from "../base/resolvers.ts";
import type { CallLimits } from "../client/limits.ts";
import type { ReplicatedLog } from "../log.ts";
import type { PeerTimers } from "../timers.ts";

const READS_MAX = 16_384;
/** The pause after a barrier has failed for lack of a leader, in ms. */
const RETRY_MS = 50;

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

  constructor(log: Pick<ReplicatedLog, "barrier">, timers: PeerTimers, isMigrating: () => boolean) {
    this.#isMigrating = isMigrating;
    this.#log = log;
    this.#timers = timers;
  }

  /** Calls `read` once the state is current, and after each later change until `accepts` is true. */
  async until<T>(read: () => T, accepts: (value: T) => boolean, limits: CallLimits): Promise<T> {
    if (this.#reads.size === READS_MAX)
      throw new OracleError("TSO_OVERLOADED", `${READS_MAX} reads are waiting, which is the limit`);
    const { deadlineMs, signal } = limits;
    const { promise, resolve, reject } = withResolvers<T>();
    const waiting: Read = {
      isCurrent: false,
      evaluate: () => {
        if (this.#isMigrating()) return;
        try {
          const value = read();
          if (!accepts(value)) return;
          this.#reads.delete(waiting);
          resolve(value);
        } catch (error) {
          waiting.reject(error);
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
          ? new OracleError(
              "TSO_DEADLINE",
              `${this.#isMigrating() ? "a migration did not finish" : "the condition did not hold"} within ${deadlineMs} ms`,
            )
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

  onChange(): void {
    for (const read of this.#reads) if (read.isCurrent) read.evaluate();
  }

  fail(error: OracleError): void {
    for (const read of this.#reads) read.reject(error);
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
