/**
 * Lets the callbacks of consumers run only while the leader can have no successor. A leader that is
 * cut off from the log does not read its successor's bid, so the end of its leadership would come
 * too late.
 */
import { OracleError } from "../../lib/base/errors.ts";
import { LogLimiter } from "../../lib/base/log-limiter.ts";
import type { Logger } from "../../lib/base/logger.ts";
import type { Timers } from "../../lib/platform/timers.ts";
import type { CallbackGuard } from "../consumers/placement.ts";
import type { EmbeddedLog } from "./options.ts";

interface LeaseParts {
  readonly log: EmbeddedLog;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly stopped: AbortSignal;
}

interface Callback {
  readonly signal: AbortSignal;
  readonly interrupt: (reason: OracleError) => void;
  /** The time before which a lapse does not interrupt it. */
  graceEndsAt: number;
}

/** The longest interval between two checks of the lease while a callback is running. */
const CHECK_MS = 100;
/** The interval between two checks of a lease that has lapsed. */
const RENEWAL_CHECK_MS = 10;
/**
 * A process that was blocked for `afterMs` could not renew its lease, so the callbacks that were
 * running get `graceMs`. Otherwise, a handler that computes would be aborted at every attempt, even
 * on a single node.
 */
const BLOCKED = { afterMs: 500, graceMs: 1_000 };
const WARNING_MS = 10_000;
const LAPSE = "this node has not reached the log within its election timeout";

export class LeaderLease implements CallbackGuard {
  readonly #parts: LeaseParts;
  readonly #limiter = new LogLimiter(WARNING_MS);
  readonly #running = new Set<Callback>();
  #isWatching = false;

  constructor(parts: LeaseParts) {
    this.#parts = parts;
  }

  get hasLapsed(): boolean {
    return this.#remainingMs <= 0;
  }

  /** Whether no callback is running, not even one that has been abandoned. */
  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  async waitForRenewal(signal: AbortSignal): Promise<void> {
    while (this.hasLapsed && !signal.aborted) {
      await this.#parts.timers.wait(RENEWAL_CHECK_MS, signal);
      if (this.hasLapsed && !signal.aborted) this.#warn();
    }
  }

  register(signal: AbortSignal, interrupt: Callback["interrupt"]): () => void {
    const callback = { signal, interrupt, graceEndsAt: Number.NEGATIVE_INFINITY };
    this.#running.add(callback);
    if (!this.#isWatching) void this.#watch();
    return () => {
      this.#running.delete(callback);
    };
  }

  /** A user's own log has no lease, so callbacks run until it reports the end of the leadership. */
  get #remainingMs(): number {
    return this.#parts.log.remainingLeaseMs?.() ?? Number.POSITIVE_INFINITY;
  }

  /** One loop serves all callbacks, so that a change needs no timer. */
  async #watch(): Promise<void> {
    const { timers, stopped } = this.#parts;
    this.#isWatching = true;
    while (this.#listUninterrupted().length > 0 && !stopped.aborted) {
      const checkedAt = timers.now();
      const untilLapseMs = Math.min(Math.ceil(this.#remainingMs), CHECK_MS);
      await timers.wait(untilLapseMs > 0 ? untilLapseMs : RENEWAL_CHECK_MS, stopped);
      const now = timers.now();
      for (const callback of this.#listUninterrupted()) {
        if (now - checkedAt >= BLOCKED.afterMs) callback.graceEndsAt = now + BLOCKED.graceMs;
        if (!this.hasLapsed || now < callback.graceEndsAt) continue;
        this.#warn();
        callback.interrupt(new OracleError("TSO_LEASE_LOST", LAPSE));
      }
    }
    this.#isWatching = false;
  }

  #listUninterrupted(): readonly Callback[] {
    return [...this.#running].filter(({ signal }) => !signal.aborted);
  }

  #warn(): void {
    const { timers, logger } = this.#parts;
    const event = "consumers-paused";
    if (!this.#limiter.admit(timers.now(), event)) return;
    logger.warn(
      { event },
      `consumers are paused, because ${LAPSE}. Aborted work will be repeated. If the log is only slow, raise electionTimeoutMs on every node`,
    );
  }
}
