/**
 * The window of timestamps that a leadership grants from. It is extended before it runs out, one
 * extension at a time; all requests that need more wait for the same one.
 */
import type { Epoch } from "../../base/epoch.ts";
import { failpoint, failpointsArmed } from "../../base/failpoints.ts";
import { unreachable } from "../../base/invariant.ts";
import { Status } from "../../grpc/core/status.ts";
import type { ConsensusDriver } from "../../oracle/driver.ts";
import { Allocator, type Grant, type GrantOutcome } from "../../oracle/rules/allocator.ts";
import { PHYSICAL_MS_MAX } from "../../oracle/rules/timestamp.ts";
import type { ServerTimers } from "../../timers.ts";
import {
  type Answer,
  failed,
  isNotLeader,
  notApplied,
  notLeader,
  ok,
  refusedBy,
} from "../shared/answer.ts";
import type { Counters, Measures } from "../shared/measures.ts";
import type { ServingOptions } from "../shared/options.ts";
import type { LeaseClock } from "./clocks.ts";

export interface WindowOptions {
  readonly epoch: Epoch;
  /** The first millisecond that may be granted. */
  readonly floor: number;
  /** The last one, which is durable. */
  readonly highWater: number;
  readonly driver: ConsensusDriver;
  readonly serving: ServingOptions;
  readonly leaseClock: LeaseClock;
  readonly counters: Counters;
  readonly measures: Pick<Measures, "extensions" | "extensionsIgnored">;
  readonly timers: Pick<ServerTimers, "now">;
  /** Of the leadership under which this node serves: not this one, if that has ended. */
  readonly currentEpoch: () => Epoch | undefined;
  /**
   * Whether a clock reading may be recorded. One that is implausibly far ahead stops the server.
   */
  readonly mayRecord: (now: number) => boolean;
  /** As `ActiveLeadership.stepDown`. */
  readonly stepDown: (by: Epoch | undefined) => void;
  /**
   * Called when an extension ahead of need has failed, for the `times`-th time in a row, and not
   * because the leadership has ended.
   */
  readonly onExtensionFailed: (detail: string, times: number) => void;
}

export class Window {
  readonly #options: WindowOptions;
  readonly #allocator = new Allocator();
  #extension: Promise<Answer<void>> | undefined;
  /** How far leases have asked the high water to reach. */
  #reachMs = 0;
  /** Failures of extensions made ahead of need, since the last one that succeeded. */
  #failuresInARow = 0;

  constructor(options: WindowOptions) {
    this.#options = options;
    const { epoch, floor, highWater } = options;
    this.#allocator.lead({ epoch, floor, highWater });
  }

  get highWater(): number {
    return this.#allocator.highWater;
  }

  /** How far it reaches beyond `now` and the last grant, ms; 0 where it is used up. */
  remainingMs(now: number): number {
    return Math.max(0, this.#allocator.remainingMs(now));
  }

  /** Stops granting. Extensions that are still in flight have no effect. */
  close(): void {
    this.#allocator.clear();
  }

  /** `now` is read once per call, so that every decision about the call uses the same time. */
  take(count: number, now: number): Answer<Grant> | "exhausted" {
    const outcome = this.#allocator.grant(count, now);
    if (outcome.type === "window-exhausted") return "exhausted";
    this.extendAhead(now);
    return answerOf(outcome);
  }

  /** Extends the window, then takes. For use after `take` returned "exhausted". */
  async extendAndTake(count: number, now: number): Promise<Answer<Grant>> {
    this.#options.counters.waitedForExtension += 1;
    if (this.#extension !== undefined) {
      await this.#extension; // it began for an earlier clock reading, and may not reach `now`
      const taken = this.take(count, now);
      if (taken !== "exhausted") return taken;
    }
    for (;;) {
      const before = this.#allocator.highWater;
      const extended = await this.#extend(now);
      if (!extended.ok) return extended;
      const taken = this.take(count, now);
      if (taken !== "exhausted") return taken;
      // Other requests that waited for the same extension may have used it up, so this tries again
      // for as long as extensions raise the high water.
      if (this.#allocator.highWater <= before) return failed(Status.INTERNAL, "window exhausted");
    }
  }

  /** Begins to extend the window if less than half of it is left. Does not wait. */
  extendAhead(now: number): void {
    if (
      this.#extension !== undefined ||
      this.#allocator.remainingMs(now) >= this.#options.serving.windowAheadMs / 2
    )
      return;
    void this.#extend(now).then((extended) => {
      this.#failuresInARow = extended.ok ? 0 : this.#failuresInARow + 1;
      if (!extended.ok && !isNotLeader(extended.failure))
        this.#options.onExtensionFailed(extended.failure.details, this.#failuresInARow);
    });
  }

  /**
   * Raises the window to a high water that another command of this leadership made durable: a
   * lease's.
   */
  raise(highWater: number): void {
    this.#allocator.extend(this.#options.epoch, highWater);
  }

  /**
   * Raises the durable high water to at least `physicalMs`, up to which a new lease must reach.
   * Reserves `windowAheadMs` more, so that leases that follow soon need no command of their own.
   */
  async reach(physicalMs: number, now: number): Promise<Answer<void>> {
    if (physicalMs > PHYSICAL_MS_MAX) return ok(undefined); // the lease itself will be refused
    this.#reachMs = Math.max(this.#reachMs, physicalMs);
    while (this.#allocator.highWater < physicalMs) {
      const before = this.#allocator.highWater;
      // may have begun before, and not reach so far
      const extended = await this.#extend(now, { isForLease: true });
      if (!extended.ok) return extended;
      if (this.#allocator.epoch === undefined) return notLeader(); // closed meanwhile
      if (this.#allocator.highWater <= before) return failed(Status.INTERNAL, "window exhausted");
    }
    return ok(undefined);
  }

  safePoint(now: number): number {
    return this.#allocator.safePoint(now, this.#options.serving.windowAheadMs);
  }

  #extend(now: number, { isForLease = false } = {}): Promise<Answer<void>> {
    this.#extension ??= this.#extendOnce(now, isForLease).finally(() => {
      this.#extension = undefined;
    });
    return this.#extension;
  }

  /** Raises the durable high water, then the window. */
  async #extendOnce(now: number, isForLease: boolean): Promise<Answer<void>> {
    const { epoch, driver, serving, leaseClock, mayRecord, stepDown, timers } = this.#options;
    const since = timers.now();
    if (!mayRecord(now) || this.#allocator.epoch === undefined) return notLeader();
    const atLeast = Math.max(
      this.#allocator.extensionTarget(now, serving.windowAheadMs),
      Math.min(this.#reachMs + serving.windowAheadMs, PHYSICAL_MS_MAX),
    );
    if (failpointsArmed()) await failpoint("server/before-extension");
    const submitted = await driver.submit({
      type: "advance",
      epoch,
      now: leaseClock.now(),
      atLeast,
    });
    if (failpointsArmed()) await failpoint("server/after-extension");
    if (submitted.type === "applied") {
      const { outcome } = submitted;
      if (outcome.type === "refused") return refusedBy(outcome.refusal);
      if (outcome.type !== "advanced")
        return failed(
          Status.INTERNAL,
          `persist: the driver answered an advance with ${outcome.type}`,
        );
      const hasEffect = this.#allocator.extend(epoch, outcome.highWater);
      this.#count(hasEffect, isForLease ? undefined : timers.now() - since);
      return ok(undefined);
    }
    const answer = notApplied(submitted, "persist: ");
    // A leader that is transferring its leadership may keep it after all, and the driver would then
    // announce nothing new.
    const isTransferring = submitted.type === "not-applied" && submitted.reason === "transferring";
    if (!answer.ok && isNotLeader(answer.failure) && !isTransferring)
      stepDown(submitted.type === "fenced" ? submitted.by : undefined);
    return answer;
  }

  /** @param tookMs undefined for an extension that a lease needed */
  #count(hasEffect: boolean, tookMs: number | undefined): void {
    const { counters, measures, currentEpoch, epoch } = this.#options;
    counters.extensions += 1;
    if (!hasEffect) counters.extensionsIgnored += 1;
    if (tookMs === undefined) return;
    measures.extensions.observe(tookMs / 1000);
    if (hasEffect) return;
    const current = currentEpoch();
    if (current === undefined) measures.extensionsIgnored.notLeader += 1;
    else if (current !== epoch) measures.extensionsIgnored.epochMismatch += 1;
    else measures.extensionsIgnored.notAdvanced += 1;
  }
}

function answerOf(outcome: Exclude<GrantOutcome, { type: "window-exhausted" }>): Answer<Grant> {
  switch (outcome.type) {
    case "granted":
      return ok(outcome.grant);
    case "not-leading":
      return notLeader();
    case "invalid-count":
      return failed(Status.INVALID_ARGUMENT, `invalid count: ${outcome.count}`);
    case "out-of-range":
      return failed(
        Status.OUT_OF_RANGE,
        `physical_ms ${outcome.physicalMs} exceeds 46-bit timestamp field`,
      );
    default:
      return unreachable(outcome);
  }
}
