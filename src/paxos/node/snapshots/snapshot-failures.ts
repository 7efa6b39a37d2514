/**
 * Tracks the failures that prevent a node from taking, storing or serving snapshots. The node
 * retries every few seconds, so a failure is logged when it first occurs and then once per minute.
 * A failure that has not recurred for a minute is cleared, because the snapshot may no longer be
 * needed.
 */
import { LogLimiter } from "../../../lib/base/log-limiter.ts";
import type { LogFields, Logger } from "../../../lib/base/logger.ts";

export type SnapshotFailure =
  /** The disk has no room for a snapshot. */
  | "snapshot-no-room"
  /** A snapshot of the state machine cannot be written. */
  | "snapshot-not-written"
  /** A snapshot from a peer cannot be stored, or is damaged. */
  | "snapshot-not-stored"
  /** A snapshot on this disk cannot be read. */
  | "snapshot-damaged";

const LOG_EVERY_MS = 60_000;
const OVER_AFTER_MS = 60_000;

export class SnapshotFailures {
  readonly #logger: Logger;
  readonly #now: () => number;
  /** It is not reset when a failure clears, so that flapping is not logged. */
  readonly #limiter = new LogLimiter(LOG_EVERY_MS);
  readonly #latest = new Map<SnapshotFailure, { readonly problem: string; readonly at: number }>();

  /** @param now a monotonic clock, in milliseconds */
  constructor(logger: Logger, now: () => number) {
    this.#logger = logger;
    this.#now = now;
  }

  /** The messages of the current failures. */
  get problems(): readonly string[] {
    const now = this.#now();
    return [...this.#latest.values()]
      .filter(({ at }) => now - at < OVER_AFTER_MS)
      .map(({ problem }) => problem);
  }

  begin(event: SnapshotFailure, problem: string, fields: LogFields): void {
    const now = this.#now();
    this.#latest.set(event, { problem, at: now });
    if (this.#limiter.admit(now, event)) this.#logger.error({ event, ...fields }, problem);
  }

  end(...events: readonly SnapshotFailure[]): void {
    for (const event of events) this.#latest.delete(event);
  }
}
