/** How a new leader takes over: it raises the fence, and gets its first window and its clocks. */

import type { Epoch } from "../../base/epoch.ts";
import { messageOf, OracleError } from "../../base/errors.ts";
import { failpoint, failpointsArmed } from "../../base/failpoints.ts";
import type { ConsensusDriver, Submitted } from "../../oracle/driver.ts";
import { formatOf } from "../../oracle/rules/codec.ts";
import type { OracleOutcome, TakeOverCommand } from "../../oracle/rules/command.ts";
import { LIMIT_NAMES } from "../../oracle/rules/limits.ts";
import { PHYSICAL_MS_MAX } from "../../oracle/rules/timestamp.ts";
import type { ServerTimers } from "../../timers.ts";
import type { ServingOptions } from "../shared/options.ts";
import { type ClockLimit, finalRefusal } from "./clock-limit.ts";
import { clockOfTakeOver, LeaseClock } from "./clocks.ts";

export interface TakeOverOptions {
  readonly epoch: Epoch;
  readonly serving: ServingOptions;
  readonly timers: ServerTimers;
  readonly clockLimit: ClockLimit;
  /** Accepts a wall clock however far it is beyond the high water. */
  readonly acceptClockJump: boolean;
  /**
   * Whether this server has served under `epoch` before. Leases that it was asked for may then
   * still be on their way to the store.
   */
  readonly hasServed: boolean;
  /**
   * Aborted when the leadership ends. Nothing is submitted after that: the same epoch may lead
   * again, and would serve with what this attempt stores.
   */
  readonly signal: AbortSignal;
}

/** How long the first leader of a cluster waits to hear from the remaining founders, ms. */
const FOUNDERS_WAIT_MS = { every: 20, atMost: 2_000 };

type Submit = ConsensusDriver["submit"];

export type TakeOverResult =
  | {
      readonly type: "taken-over";
      /** The window to grant from: from `floor` to the durable `highWater`. */
      readonly floor: number;
      readonly highWater: number;
      readonly leaseClock: LeaseClock;
    }
  /** No retry can resolve this: the server must end. */
  | { readonly type: "impossible"; readonly error: OracleError }
  | Exclude<Submitted, { type: "applied" }>;

/**
 * Makes one attempt, which may be repeated under the same epoch.
 *
 * The take-over raises the store's fence to `epoch`. From then on the store applies no command of
 * an earlier epoch, and its answer gives the first window. Commands that an earlier leader still
 * has in flight need no waiting for: one that was applied before is covered by the answer, and one
 * that arrives later is refused.
 */
export async function takeOver(options: TakeOverOptions): Promise<TakeOverResult> {
  const { epoch, serving, timers, clockLimit, acceptClockJump, hasServed, signal } = options;
  const { driver, failoverAdvanceMs, limits, claims } = serving;
  const maxClockJumpMs = acceptClockJump ? PHYSICAL_MS_MAX : serving.maxClockJumpMs;
  const submit: Submit = async (command) =>
    signal.aborted ? { type: "not-applied", reason: "not-leader" } : driver.submit(command);
  if (failpointsArmed()) await failpoint("server/before-take-over");
  const unread = await readRecord(driver, submit, epoch);
  if (unread !== undefined) return unread;
  const enablesClaims = await mayEnableClaims(options);
  const recorded = driver.view();
  const asked = { wallMs: serving.clock(), monotonicMs: timers.now() };
  const latestMs = Math.max(recorded.highWater, recorded.clock);
  const refusal = clockLimit.refusal(asked.wallMs, latestMs, maxClockJumpMs);
  if (refusal !== undefined) return impossible(finalRefusal(refusal));
  const now = hasServed ? recorded.clock : clockOfTakeOver(recorded, asked.wallMs);
  const submitting = submitWithLimits(submit, {
    type: "take-over",
    epoch,
    now,
    failoverAdvanceMs,
    maxClockJumpMs,
    limits: recorded.limits ?? limits,
  });
  // Submitted together with the take-over: after it, the next leader cannot tell that this is new.
  if (enablesClaims) await submit({ type: "claim-settings", epoch, now, settings: claims });
  const submitted = await submitting;
  if (failpointsArmed()) await failpoint("server/after-take-over");
  if (submitted.type !== "applied") return submitted;
  const { outcome } = submitted;
  if (outcome.type === "refused") return impossible(finalRefusal(outcome.refusal));
  if (outcome.type !== "taken-over" || outcome.highWater < outcome.floor)
    return withoutWindow(outcome);
  const { floor, highWater } = outcome;
  const leaseClock = new LeaseClock(
    () => driver.view(),
    asked,
    () => timers.now(),
  );
  if (asked.wallMs <= highWater) return { type: "taken-over", floor, highWater, leaseClock };

  // The take-over carried the clock of the leases, so its window may end before the wall clock.
  const advanced = await submit({
    type: "advance",
    epoch,
    now: leaseClock.now(),
    atLeast: asked.wallMs + failoverAdvanceMs,
  });
  if (advanced.type !== "applied") return advanced;
  if (advanced.outcome.type === "refused")
    return impossible(finalRefusal(advanced.outcome.refusal));
  if (advanced.outcome.type !== "advanced") return withoutWindow(advanced.outcome);
  return { type: "taken-over", floor, highWater: advanced.outcome.highWater, leaseClock };
}

/**
 * Lets the driver's view show everything that earlier leaders have left: a store may be read only
 * when it is first asked.
 * @returns why that failed
 */
async function readRecord(
  driver: ConsensusDriver,
  submit: Submit,
  epoch: Epoch,
): Promise<Exclude<Submitted, { type: "applied" }> | undefined> {
  if (await driver.confirm(epoch, { view: true })) return undefined;
  // A driver may confirm only a leader that has taken over. Until then this command is refused as
  // fenced, and changes nothing, but a driver that can tell has read its state.
  const submitted = await submit({ type: "expire", epoch, now: 0 });
  return submitted.type === "applied" || submitted.type === "fenced" ? undefined : submitted;
}

/**
 * Whether to turn claims on with this take-over, so that an application's first `takeBlocks` with a
 * claim succeeds. Only on a new state: an upgraded one must stay readable by the earlier release.
 */
async function mayEnableClaims({ serving, timers, signal }: TakeOverOptions): Promise<boolean> {
  const { driver, claims } = serving;
  const isShared = driver.claims === true && driver.hasRefusedClaim !== undefined;
  if (!isShared || claims.maxSessions === 0 || driver.view().limits !== undefined) return false;
  const { every, atMost } = FOUNDERS_WAIT_MS;
  for (let waited = 0; whyNoClaims(driver) !== undefined; waited += every) {
    if (waited >= atMost || signal.aborted) return false;
    await timers.wait(every, signal);
  }
  return true;
}

/**
 * Submits a take-over with the limits on record: every release refuses others. They may have been
 * raised since they were read, and each refusal then names one value that is kept.
 */
async function submitWithLimits(submit: Submit, command: TakeOverCommand): Promise<Submitted> {
  let { limits } = command;
  for (let refusals = 0; ; refusals++) {
    const submitted = await submit({ ...command, limits });
    if (submitted.type !== "applied" || submitted.outcome.type !== "refused") return submitted;
    const { refusal } = submitted.outcome;
    if (refusal.reason !== "limits-differ" || refusals === LIMIT_NAMES.length) return submitted;
    limits = { ...limits, [refusal.name]: refusal.kept };
  }
}

function impossible(error: OracleError): TakeOverResult {
  return { type: "impossible", error };
}

function withoutWindow({ type }: Pick<OracleOutcome, "type">): TakeOverResult {
  return impossible(
    new OracleError(
      "TSO_STORAGE",
      `the driver answered a take-over with "${type}", which has no valid window`,
    ),
  );
}

/** Why claims cannot be stored now; `undefined` if they can. */
export function whyNoClaims(driver: ConsensusDriver): string | undefined {
  if (driver.claims !== true) return "the store behind this server cannot keep claims";
  try {
    const members = driver.membersWithoutFormat?.(formatOf({ type: "claim-blocks" })) ?? [];
    if (members.length === 0) return undefined;
    return `the first claim needs every member, and these cannot be reached, or run a release without claims: node ${members.join(", node ")}`;
  } catch (error) {
    return `the driver failed: ${messageOf(error)}`; // a host's own may throw
  }
}
