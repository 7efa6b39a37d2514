/**
 * Holds a lease while a function runs. It acquires and renews the lease, signals the function
 * before the lease can be lost, and releases the lease afterwards.
 */

import type { Aborts } from "../base/aborts.ts";
import { messageOf, OracleError } from "../base/errors.ts";
import type { Logger } from "../base/logger.ts";
import { integerArgument } from "../base/options.ts";
import type { Timestamp } from "../oracle/rules/timestamp.ts";
import type { ClientTimers } from "../timers.ts";
import { warnOfUnknownOptions } from "../unknown-options.ts";
import { CALL_OPTIONS, type CallOptions } from "./limits.ts";
import { HOUR_MS } from "./options.ts";

/** Options for `OracleClient.withLease`. */
export interface WithLeaseOptions extends CallOptions {
  /**
   * How long the lease lasts without a renewal, in ms (1000 to 86400000). By default, servers
   * accept 5000 to 300000.
   * @defaultValue 10000
   */
  readonly ttlMs?: number | undefined;
  /**
   * How long before the lease can expire its signal is aborted, in ms (1 to `ttlMs / 2`). The
   * margin must cover the time that your code needs to stop.
   * @defaultValue one fifth of `ttlMs`
   */
  readonly safetyMarginMs?: number | undefined;
}

/** The lease that `withLease` passes to its function. It is held until `signal` is aborted. */
export interface HeldLease {
  readonly id: bigint;
  /**
   * The holder may stamp records up to this time, in ms since the Unix epoch. Renewals raise it.
   */
  readonly upperBoundMs: number;
  /**
   * Aborted with an `OracleError` TSO_LEASE_LOST before the lease can be lost. If the caller's
   * signal is aborted, this one is aborted with the same reason.
   */
  readonly signal: AbortSignal;
  /**
   * Throws if the lease has expired or is known to be lost. Call it immediately before a write that
   * relies on the lease: after a process pause, `signal` may be aborted late, but this method
   * checks the clock. It is not a lock, because a takeover is noticed only at the next renewal.
   * @throws OracleError TSO_LEASE_LOST
   */
  assertHeld(): void;
}

interface Granted {
  readonly id: bigint;
  readonly upperBoundMs: number;
}

/** The part of `OracleClient` that is used here. */
interface LeaseClient {
  getTs(options?: CallOptions): Promise<Timestamp>;
  acquireLease(
    holder: string | Uint8Array,
    options: CallOptions & { readonly ttlMs: number; readonly holderEpoch: bigint },
  ): Promise<Granted>;
  renewLease(id: bigint, options?: CallOptions): Promise<Granted>;
  releaseLease(id: bigint, options?: CallOptions): Promise<void>;
}

export interface LeaseContext {
  readonly client: LeaseClient;
  readonly timers: ClientTimers;
  readonly logger: Logger;
  readonly aborts: Aborts;
}

const DAY_MS = 86_400_000;

/** The fraction of `ttlMs` after which a lease is renewed. */
const RENEW_AFTER = 1 / 3;

/** Interval between clock checks, in ms. They detect a lost lease after a machine is suspended. */
const CHECK_MS = 1_000;

/** Delay before a failed renewal is retried, in ms. */
const RETRY_MS = 200;

/** Deadline for the release, in ms. It is short because the lease expires anyway. */
const RELEASE_MS = 2_000;

export async function holdLease<T>(
  context: LeaseContext,
  holder: string | Uint8Array,
  options: WithLeaseOptions,
  fn: (lease: HeldLease) => Promise<T> | T,
): Promise<T> {
  warnOfUnknownOptions("withLease", options, {
    ...CALL_OPTIONS,
    ttlMs: true,
    safetyMarginMs: true,
  });
  const { ttlMs = 10_000, safetyMarginMs, deadlineMs, signal } = options;
  const limits = { deadlineMs, signal };
  integerArgument("ttlMs", ttlMs, { from: 1_000, through: DAY_MS });
  const marginMs = integerArgument("safetyMarginMs", safetyMarginMs ?? Math.floor(ttlMs / 5), {
    from: 1,
    through: Math.floor(ttlMs / 2),
  });
  const { client, timers, logger } = context;
  // The holder epoch is a timestamp, so it is higher than that of every earlier run. This run
  // therefore gets a new lease with this `ttlMs`, and supersedes earlier runs of the same holder.
  const holderEpoch = await client.getTs(limits);
  const began = readClocks(timers);
  const granted = await client.acquireLease(holder, { ...limits, ttlMs, holderEpoch });
  const keeper = new LeaseKeeper(context, granted, {
    heldMs: ttlMs - marginMs,
    renewAfterMs: ttlMs * RENEW_AFTER,
    began,
    signal: limits.signal,
  });
  try {
    keeper.throwIfLost(); // acquiring may have taken longer than the lease lasts
    limits.signal?.throwIfAborted();
    const result = await fn(keeper.lease);
    keeper.throwIfLost();
    return result;
  } catch (error) {
    keeper.throwIfLost(error);
    throw error;
  } finally {
    await keeper.end();
    await client.releaseLease(granted.id, { deadlineMs: RELEASE_MS }).catch((error: unknown) => {
      logger.debug(
        { lease: `${granted.id}`, error: messageOf(error) },
        "failed to release a lease; it will expire after its TTL",
      );
    });
  }
}

/**
 * Readings of both clocks. The monotonic clock can stop while the machine is suspended, and the
 * wall clock can be set back.
 */
interface Moment {
  readonly steadyMs: number;
  readonly wallMs: number;
}

function readClocks(timers: ClientTimers): Moment {
  return { steadyMs: timers.now(), wallMs: timers.wall() };
}

/** Renews one lease and tracks its expiry. */
class LeaseKeeper {
  readonly lease: HeldLease;
  readonly #context: LeaseContext;
  readonly #id: bigint;
  /** How long the holder can rely on a renewal, in ms: `ttlMs` minus the safety margin. */
  readonly #heldMs: number;
  readonly #renewAfterMs: number;
  readonly #controller = new AbortController();
  /** Aborted when renewals must stop. */
  readonly #ended = new AbortController();
  readonly #renewals: Promise<void>;
  readonly #stopListening: () => void;
  #upperBoundMs: number;
  /**
   * When the last successful request to acquire or renew the lease was sent. The servers received
   * it later, so the lease lasts at least `ttlMs` from this moment.
   */
  #renewed: Moment;
  #lost: OracleError | undefined;
  #stopChecking: (() => void) | undefined;

  constructor(
    context: LeaseContext,
    { id, upperBoundMs }: Granted,
    times: {
      readonly heldMs: number;
      readonly renewAfterMs: number;
      readonly began: Moment;
      readonly signal: AbortSignal | undefined;
    },
  ) {
    this.#context = context;
    this.#id = id;
    this.#upperBoundMs = upperBoundMs;
    this.#heldMs = times.heldMs;
    this.#renewAfterMs = times.renewAfterMs;
    this.#renewed = times.began;
    const keeper = this;
    this.lease = {
      id,
      get upperBoundMs() {
        return keeper.#upperBoundMs;
      },
      signal: this.#controller.signal,
      assertHeld: () => this.#assertHeld(),
    };
    const { signal } = times;
    this.#stopListening =
      signal === undefined
        ? () => undefined
        : context.aborts.on(signal, () => this.#controller.abort(signal.reason));
    this.#keepChecking();
    this.#renewals = this.#renewAll();
  }

  throwIfLost(cause?: unknown): void {
    this.#checkClocks();
    if (this.#lost === undefined) return;
    throw cause === undefined || cause === this.#lost
      ? this.#lost
      : new OracleError("TSO_LEASE_LOST", this.#lost.detail, { cause });
  }

  async end(): Promise<void> {
    this.#ended.abort();
    this.#stopChecking?.();
    this.#stopListening();
    await this.#renewals;
  }

  #assertHeld(): void {
    this.#checkClocks();
    if (this.#lost !== undefined) throw this.#lost;
  }

  #checkClocks(): void {
    if (this.#leftMs() <= 0) this.#lose(`lease ${this.#id} was not renewed in time`);
  }

  #leftMs(): number {
    const { steadyMs, wallMs } = readClocks(this.#context.timers);
    return (
      this.#heldMs - Math.max(steadyMs - this.#renewed.steadyMs, wallMs - this.#renewed.wallMs)
    );
  }

  /** Checks the clocks now, and periodically until the lease ends. */
  #keepChecking(): void {
    this.#checkClocks();
    if (this.#ended.signal.aborted) return;
    // This timer keeps the process running. Otherwise a process that only waits for the signal
    // would exit without releasing the lease.
    this.#stopChecking = this.#context.timers.afterKeepingAlive(
      Math.min(this.#leftMs(), CHECK_MS),
      () => this.#keepChecking(),
    );
  }

  #lose(detail: string, cause?: unknown): void {
    if (this.#lost !== undefined) return;
    this.#lost = new OracleError("TSO_LEASE_LOST", detail, { cause });
    this.#controller.abort(this.#lost);
    this.#ended.abort();
  }

  async #renewAll(): Promise<void> {
    let waitMs = this.#untilRenewalMs();
    while (await this.#wait(waitMs)) {
      const began = readClocks(this.#context.timers);
      try {
        const { upperBoundMs } = await this.#context.client.renewLease(this.#id, {
          deadlineMs: Math.min(HOUR_MS, Math.max(1, Math.ceil(this.#leftMs()))),
          signal: this.#ended.signal,
        });
        this.#renewed = began;
        this.#upperBoundMs = Math.max(this.#upperBoundMs, upperBoundMs);
        waitMs = this.#untilRenewalMs();
      } catch (error) {
        if (this.#ended.signal.aborted) return;
        if (error instanceof OracleError && isFinal(error))
          return this.#lose(`lease ${this.#id}: ${error.detail}`, error);
        waitMs = RETRY_MS; // there may be enough time for another attempt
      }
    }
  }

  /** Time until the next renewal, counted from the moment when the last one was sent. */
  #untilRenewalMs(): number {
    return this.#renewAfterMs - (this.#heldMs - this.#leftMs());
  }

  /** Waits for `ms`. Returns false as soon as renewals must stop. */
  #wait(ms: number): Promise<boolean> {
    const { signal } = this.#ended;
    return new Promise((resolve) => {
      if (signal.aborted) return resolve(false);
      const stop = this.#context.timers.after(Math.max(0, ms), () => {
        signal.removeEventListener("abort", onEnd);
        resolve(true);
      });
      const onEnd = (): void => {
        stop();
        resolve(false);
      };
      signal.addEventListener("abort", onEnd, { once: true });
    });
  }
}

/** Whether a retry would fail too, because the lease has ended or the client is closed. */
function isFinal({ code }: OracleError): boolean {
  return (
    code === "TSO_LEASE_LOST" ||
    code === "TSO_FENCED" ||
    code === "TSO_CLOSED" ||
    code === "TSO_INVALID_ARGUMENT"
  );
}
