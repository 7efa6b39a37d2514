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
/** No loop starts while this many are waiting. */
const LOOPS_MAX = 16_384;
/** A loop holds no room while its consumer works, so running loops need a reserve. */
const RUNNING_LOOPS_MAX = 2 * LOOPS_MAX;
/** The pause after a barrier has failed for lack of a leader or of room, in ms. */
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
  /** The waits of feeds and archivers, which do not compete with reads for room. */
  readonly #loops = new Set<Read>();
  #failure: OracleError | undefined;
  #removal: OracleError | undefined;

  constructor(log: Pick<ReplicatedLog, "barrier">, timers: PeerTimers, isMigrating: () => boolean) {
    this.#isMigrating = isMigrating;
    this.#log = log;
    this.#timers = timers;
  }

  /** Calls `read` once the state is current, and after each later change until `accepts` is true. */
  async until<T>(read: () => T, accepts: (value: T) => boolean, limits: CallLimits): Promise<T> {
    checkRoom(this.#reads, READS_MAX, "reads");
    return this.#wait(this.#reads, read, accepts, limits);
  }

  /** Calls `read` once the state is current, for a loop that continues with `nextChange`. */
  async startLoop<T>(read: () => T, limits: CallLimits): Promise<T> {
    this.#checkLoop(limits.signal, LOOPS_MAX);
    return this.#wait(this.#loops, read, () => true, limits);
  }

  async #wait<T>(
    room: Set<Read>,
    read: () => T,
    accepts: (value: T) => boolean,
    limits: CallLimits,
  ): Promise<T> {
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
          room.delete(waiting);
          resolve(value);
        } catch (error) {
          if (error instanceof NotReady) notReady = error;
          else waiting.reject(error);
        }
      },
      reject: (reason) => {
        room.delete(waiting);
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
    room.add(waiting);
    this.#passBarrier(room, waiting);
    try {
      return await promise;
    } finally {
      stopTimer();
      forgetSignal?.();
    }
  }

  /** Resolves after the next change. It has no deadline, because an idle feed is not a failure. */
  async nextChange(signal: AbortSignal | undefined): Promise<void> {
    this.#checkLoop(signal, RUNNING_LOOPS_MAX);
    const { promise, resolve, reject } = withResolvers<void>();
    const waiting: Read = { isCurrent: true, evaluate: resolve, reject };
    const forgetSignal = signal && this.#aborts.on(signal, () => reject(signal.reason));
    this.#loops.add(waiting);
    try {
      await promise;
    } finally {
      this.#loops.delete(waiting);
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
    for (const loop of this.#loops) if (loop.isCurrent) loop.evaluate();
  }

  /** Fails each loop as soon as it waits, because a removed member receives no more changes. */
  onRemoval(): void {
    this.#removal ??= new OracleError(
      "TSO_CLOSED",
      "this node was removed from the cluster, and receives no more changes. Continue on a member",
    );
    for (const loop of this.#loops) loop.reject(this.#removal);
  }

  fail(error: OracleError): void {
    this.#failure = error;
    for (const read of [...this.#reads, ...this.#loops]) read.reject(error);
  }

  #checkLoop(signal: AbortSignal | undefined, max: number): void {
    this.#checkWanted(signal);
    if (this.#removal !== undefined) throw this.#removal;
    checkRoom(this.#loops, max, "loops over a feed");
  }

  #checkWanted(signal: AbortSignal | undefined): void {
    signal?.throwIfAborted();
    if (this.#failure !== undefined) throw this.#failure;
  }

  #passBarrier(room: Set<Read>, read: Read): void {
    if (!room.has(read)) return;
    this.#log.barrier().then(
      () => {
        read.isCurrent = true;
        if (room.has(read)) read.evaluate();
      },
      (error: unknown) => {
        // Reads and loops share the log's limit of barriers, and each has its own bound here.
        const isTransient =
          error instanceof OracleError && ["TSO_NO_LEADER", "TSO_OVERLOADED"].includes(error.code);
        if (isTransient) this.#timers.after(RETRY_MS, () => this.#passBarrier(room, read));
        else read.reject(error);
      },
    );
  }
}

function checkRoom(room: ReadonlySet<Read>, max: number, what: string): void {
  if (room.size < max) return;
  throw new OracleError(
    "TSO_OVERLOADED",
    `${room.size} ${what} are waiting, and the limit is ${max}`,
  );
}
