/**
 * Raises the stored limits. A server always enforces the stored limits, regardless of its options.
 * If an option specifies a higher value, the leader raises that limit once every member supports
 * the command. A lower value is ignored. Every node warns when the sequences near their limit.
 */
import type { Logger } from "../../lib/base/logger.ts";
import { RAISED_LIMITS_FORMAT } from "../../lib/base/member-formats.ts";
import type { ServerTimers } from "../../lib/platform/timers.ts";
import type { ConsensusDriver } from "../../oracle/driver.ts";
import {
  adviseOnSequenceLimit,
  type Deployment,
  nameLimit,
  resolveWantedLimits,
} from "../../oracle/limit-options.ts";
import {
  type GivenLimits,
  LIMIT_NAMES,
  NEARLY_FULL,
  type OracleLimits,
} from "../../oracle/rules/limits.ts";
import { findFormatObstacle } from "./format-obstacle.ts";
import type { Gate } from "./gate.ts";

/** Interval at which the leader rechecks whether all members support the command. */
const CHECK_EVERY_MS = 1_000;
/**
 * Number of checks in one leadership before a pending limit is logged. At first, a new leader has
 * heard from only a quorum of the members.
 */
const CHECKS_BEFORE_LOG = 3;

export interface LimitRaiserParts {
  readonly gate: Gate;
  readonly driver: ConsensusDriver;
  readonly given: GivenLimits;
  readonly deployment: Deployment;
  readonly timers: ServerTimers;
  readonly logger: Logger;
}

export class LimitRaiser {
  readonly #parts: LimitRaiserParts;
  readonly #wanted: GivenLimits;
  #raising: Promise<unknown> | undefined;
  /** The limit on sequences that was last logged as nearly reached. */
  #warnedAt: number | undefined;
  /** The number of checks in the current leadership that found a limit to raise. */
  #checks = 0;
  /** Why the last attempt in this leadership had no effect. */
  #lastFailure: string | undefined;
  readonly #logged = new Set<string>();

  constructor(parts: LimitRaiserParts) {
    this.#parts = parts;
    this.#wanted = resolveWantedLimits(parts.given, parts.deployment);
  }

  /** The command in flight, if there is one. */
  get raising(): Promise<unknown> | undefined {
    return this.#raising;
  }

  /**
   * Raises limits at the start of each leadership, and retries periodically until that succeeds.
   */
  start(): () => void {
    if (LIMIT_NAMES.some((name) => this.#wanted[name] !== undefined)) void this.#followLeadership();
    return this.#parts.timers.every(CHECK_EVERY_MS, () => this.#check());
  }

  /**
   * A human-readable description of the configured limits that are not yet in force, with the
   * reason, or `undefined` if there are none.
   */
  get waiting(): string | undefined {
    const { driver, deployment } = this.#parts;
    // A pending default needs no attention while there is room.
    const given = this.#isNearlyFull ? this.#wanted : this.#parts.given;
    const { limits } = driver.view();
    const higher = limits === undefined ? [] : findHigherLimits(limits, given);
    if (limits === undefined || higher.length === 0) return undefined;
    const values = higher.map(
      (name) =>
        `${nameLimit(name, deployment)} ${given[name]} waits, and ${limits[name]} is in force`,
    );
    return `${values.join("; ")}: ${this.#whyWaiting()}`;
  }

  async #followLeadership(): Promise<void> {
    for await (const { type } of this.#parts.gate.states()) {
      this.#checks = 0;
      this.#lastFailure = undefined;
      if (type === "serving") this.#check();
    }
  }

  #check(): void {
    const { gate, driver } = this.#parts;
    const { limits } = driver.view();
    if (limits === undefined) return;
    this.#warnOfLower(limits);
    if (gate.leadership !== undefined && findHigherLimits(limits, this.#wanted).length > 0) {
      this.#tryRaise(limits);
    }
    if (this.#raising === undefined || this.#checks >= CHECKS_BEFORE_LOG) this.#warnIfFull(limits);
  }

  #tryRaise(limits: OracleLimits): void {
    this.#checks += 1;
    if (this.#raising === undefined && this.#obstacle() === undefined) void this.#raise(limits);
    else if (this.#checks >= CHECKS_BEFORE_LOG) this.#logWaiting();
  }

  /** Raises all pending limits in one command. The state machine never lowers a limit. */
  async #raise(limits: OracleLimits): Promise<void> {
    const { gate, driver, logger } = this.#parts;
    const { leadership } = gate;
    if (leadership === undefined) return;
    const raised = Object.fromEntries(
      findHigherLimits(limits, this.#wanted).map((name) => [name, this.#wanted[name]]),
    );
    const raising = driver.submit({
      type: "raise-limits",
      epoch: leadership.epoch,
      limits: { ...limits, ...raised },
    });
    this.#raising = raising;
    const submitted = await raising;
    this.#raising = undefined;
    if (submitted.type === "fenced") return leadership.stepDown(submitted.by);
    if (submitted.type === "applied" && submitted.outcome.type === "limits-raised") {
      this.#lastFailure = undefined;
      logger.info({ event: "limits-raised", ...raised }, "limits were raised");
      return;
    }
    this.#lastFailure =
      submitted.type === "applied"
        ? `the driver answered with ${submitted.outcome.type}`
        : (submitted.detail ?? submitted.reason);
    if (this.#checks >= CHECKS_BEFORE_LOG) this.#logWaiting();
  }

  #whyWaiting(): string {
    if (this.#parts.gate.leadership === undefined) return "this node does not lead";
    return this.#obstacle() ?? this.#lastFailure ?? "it is being raised";
  }

  /** Returns why the command cannot be submitted, or `undefined` if it can. */
  #obstacle(): string | undefined {
    return findFormatObstacle(this.#parts.driver, RAISED_LIMITS_FORMAT, "raise limits");
  }

  #logWaiting(): void {
    const { waiting } = this;
    if (waiting !== undefined) this.#warnOnce("limits-wait", waiting);
  }

  #warnOfLower(limits: OracleLimits): void {
    const { given, deployment } = this.#parts;
    for (const name of LIMIT_NAMES) {
      const value = given[name];
      if (value !== undefined && value < limits[name]) {
        this.#warnOnce(
          "limit-ignored",
          `${nameLimit(name, deployment)} ${value} is ignored: the stored limit is ${limits[name]}, and a limit can only be raised`,
        );
      }
    }
  }

  get #isNearlyFull(): boolean {
    const { limits, sequenceCount } = this.#parts.driver.view();
    return limits !== undefined && sequenceCount >= NEARLY_FULL * limits.maxKeys;
  }

  #warnIfFull({ maxKeys: limit }: OracleLimits): void {
    if (this.#warnedAt === limit || !this.#isNearlyFull) return;
    this.#warnedAt = limit;
    const { driver, deployment, logger } = this.#parts;
    const sequences = driver.view().sequenceCount;
    const advice =
      (this.#wanted.maxKeys ?? 0) > limit
        ? `${this.waiting}.`
        : adviseOnSequenceLimit(limit, deployment);
    logger.warn(
      { event: "sequences-nearly-full", sequences, limit },
      `${sequences} sequences exist, and new ones will be refused at ${limit}. ${advice}`,
    );
  }

  #warnOnce(event: "limit-ignored" | "limits-wait", text: string): void {
    if (this.#logged.has(text)) return;
    this.#logged.add(text);
    this.#parts.logger.warn({ event }, text);
  }
}

/** Returns the names of the configured limits that are higher than the stored ones. */
function findHigherLimits(
  limits: OracleLimits,
  given: GivenLimits,
): readonly (keyof OracleLimits)[] {
  return LIMIT_NAMES.filter((name) => (given[name] ?? 0) > limits[name]);
}
