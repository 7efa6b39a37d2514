/** Lets a leader that wins elections, but cannot load or write the state, make way for a standby. */
import type { Epoch } from "../../../lib/base/epoch.ts";
import type { Logger } from "../../../lib/base/logger.ts";
import type { ServedLeadership } from "../../../oracle/driver.ts";
import { unavailable } from "./election.ts";

/** How long the other servers may campaign first, in ms. It covers several of their polls. */
const HEAD_START_MS = 2_000;

export class StepDown {
  readonly leaseMs: number;
  readonly #logger: Logger;
  /** Present from a request until this server leads again. */
  #request: { readonly epoch: Epoch; readonly report: ServedLeadership } | undefined;
  #vacantSince: number | undefined;

  constructor(options: { readonly leaseSeconds: number; readonly logger: Logger }) {
    this.leaseMs = options.leaseSeconds * 1_000;
    this.#logger = options.logger;
  }

  request(epoch: Epoch, problem: string): void {
    this.#request = { epoch, report: unavailable(problem) };
    this.#vacantSince = undefined;
    this.#logger.warn(
      { event: "leader-resigning", reason: problem },
      "cannot load or write the state; resigning so that another server can take over",
    );
  }

  /** This server holds `epoch`. If it must give that up, returns what to report instead. */
  onLeading(epoch: Epoch): ServedLeadership | undefined {
    if (this.#request !== undefined && this.#request.epoch < epoch) this.#request = undefined;
    return this.#request?.report;
  }

  /** The head start applies to each vacancy, or two failing servers could keep a third one out. */
  onFollowing(): void {
    this.#vacantSince = undefined;
  }

  /** No server leads. If this one must not campaign yet, returns what to report instead. */
  onVacancy(): ServedLeadership | undefined {
    this.#vacantSince ??= performance.now();
    return performance.now() - this.#vacantSince < HEAD_START_MS
      ? this.#request?.report
      : undefined;
  }
}
