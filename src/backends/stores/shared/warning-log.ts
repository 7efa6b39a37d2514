import type { Logger } from "../../../lib/base/logger.ts";
import { DAY_MS } from "../../../lib/platform/format.ts";
import type { StoreWarning } from "../../../oracle/store-status.ts";

/** The prefix of the log events. */
type StoreKind = "etcd" | "postgres";

/** Logs each warning when it first appears, and once per day while it persists. */
export class WarningLog {
  readonly #logger: Logger;
  readonly #kind: StoreKind;
  /** The time at which each warning was last logged. */
  readonly #written = new Map<string, number>();

  constructor(logger: Logger, storeKind: StoreKind) {
    this.#logger = logger;
    this.#kind = storeKind;
  }

  report(warnings: readonly StoreWarning[], nowMs: number): void {
    const current = new Map(
      warnings.map((warning) => [
        [warning.about, warning.severity, ...warning.members].join(" "),
        warning,
      ]),
    );
    for (const name of this.#written.keys()) {
      if (!current.has(name)) {
        this.#written.delete(name);
        const [about] = name.split(" ");
        if (!warnings.some((warning) => warning.about === about)) {
          this.#logger.info(
            { event: `${this.#kind}-warning-over`, about },
            `a warning about ${this.#kind} has cleared`,
          );
        }
      }
    }
    for (const [name, { about, severity, problem, advice }] of current) {
      const writtenAt = this.#written.get(name);
      if (writtenAt !== undefined && nowMs - writtenAt < DAY_MS) continue;
      this.#written.set(name, nowMs);
      const level = severity === "note" ? "info" : "warn";
      this.#logger[level]({ event: `${this.#kind}-warning`, about, advice }, problem);
    }
  }
}
