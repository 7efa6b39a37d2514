/** Records the failures of a backend after which a node retries, for its status and its log. */

import { messageOf } from "../../lib/base/errors.ts";
import type { Logger } from "../../lib/base/logger.ts";
import type { Timers } from "../../lib/platform/timers.ts";

/** The work whose failures a node reports, as its messages name it. */
export type Operation =
  "append()" | "read()" | "loadSnapshot()" | "trim()" | "a snapshot" | "a round trip";

/** The minimum interval between two warnings about one operation. */
const WARNING_MS = 10_000;

export class Failures {
  readonly #timers: Timers;
  readonly #logger: Logger;
  readonly #stopping: AbortSignal;
  /** The latest failure of each operation that has not succeeded since. */
  readonly #latest = new Map<Operation, string>();
  readonly #warnedAt = new Map<Operation, number>();

  constructor(timers: Timers, logger: Logger, stopping: AbortSignal) {
    this.#timers = timers;
    this.#logger = logger;
    this.#stopping = stopping;
  }

  has(operation: Operation): boolean {
    return this.#latest.has(operation);
  }

  list(): readonly string[] {
    return [...this.#latest.values()];
  }

  /** Records a failure after which the operation is repeated. */
  onFailure(operation: Operation, error: unknown): void {
    const now = this.#timers.now();
    const failure = `${operation} failed: ${messageOf(error)}`;
    this.#latest.set(operation, failure);
    const warnedAt = this.#warnedAt.get(operation) ?? -WARNING_MS;
    if (this.#stopping.aborted || now < warnedAt + WARNING_MS) return;
    this.#warnedAt.set(operation, now);
    this.#logger.warn({ event: "host-log-retrying", operation }, failure);
  }

  onSuccess(operation: Operation): void {
    this.#latest.delete(operation);
  }

  /** Returns the failure of the backend that explains why an entry was not read in time. */
  explainTimeout(): string | undefined {
    const latest = this.#latest;
    return latest.get("append()") ?? latest.get("read()") ?? latest.get("loadSnapshot()");
  }
}
