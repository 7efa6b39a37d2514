/**
 * Requests for numbers that are granted once, however often they are sent: the rules are in
 * `oracle/rules/claims.ts`. Until the first such request nothing of this is on record, so a server
 * whose callers use no claims can go back to an earlier release.
 */

import type { Epoch } from "../../base/epoch.ts";
import type { Logger } from "../../base/logger.ts";
import { Status } from "../../grpc/core/status.ts";
import type { ConsensusDriver, OracleView, Submitted } from "../../oracle/driver.ts";
import type {
  ClaimAnswer,
  ClaimOutcome,
  ClaimRequest,
} from "../../oracle/rules/claims/commands.ts";
import { areSameSettings, grantClaim } from "../../oracle/rules/claims/rules.ts";
import type { ClaimSettings } from "../../oracle/rules/claims/state.ts";
import { AllGranted, type Asked, eachOf } from "../../oracle/rules/claims/together.ts";
import { NEARLY_FULL } from "../../oracle/rules/limits.ts";
import { OracleDraft, type OracleState } from "../../oracle/rules/state.ts";
import type { ServerTimers } from "../../timers.ts";
import type { ActiveLeadership, Gate } from "../leader/gate.ts";
import { whyNoClaims } from "../leader/take-over.ts";
import { type Answer, failed, notApplied, ok } from "../shared/answer.ts";
import { ClaimBatcher, type Waiting } from "./claim-batcher.ts";
import type { PendingRequests } from "./pending-requests.ts";
import { SessionEviction } from "./session-eviction.ts";

export interface ClaimParts {
  readonly gate: Gate;
  readonly driver: ConsensusDriver;
  readonly pending: PendingRequests;
  readonly settings: ClaimSettings;
  readonly timers: ServerTimers;
  readonly logger: Logger;
}

export interface Claimed {
  readonly outcome: Extract<ClaimOutcome, { readonly type: "claimed" }>;
  readonly leadership: ActiveLeadership;
}

/** The requests of one call, and how it is answered. */
export interface ClaimsCall {
  readonly asked: Asked;
  /** Gets one answer for each request, in order. */
  readonly settle: (answer: Answer<Claimed>) => void;
  /** Gets the error of a bug, also of one in `settle`. */
  readonly reject: (error: unknown) => void;
}

export class Claims {
  readonly eviction: SessionEviction;
  readonly #parts: ClaimParts;
  readonly #batcher: ClaimBatcher;
  /** The settings on their way to the record: all requests that come meanwhile wait for them. */
  #changing: Promise<Submitted> | undefined;
  #hasWarned = false;

  constructor(parts: ClaimParts) {
    this.#parts = parts;
    this.#batcher = new ClaimBatcher(parts.driver, parts.timers);
    this.eviction = new SessionEviction({ ...parts, maxSessions: parts.settings.maxSessions });
  }

  /** `submit` as a promise. */
  take(asked: Asked): Promise<Answer<Claimed>> {
    return new Promise((settle, reject) => this.submit({ asked, settle, reject }));
  }

  /** Calls that arrive in one turn of the event loop share a command. */
  submit(call: ClaimsCall): void {
    try {
      const { driver, pending, settings } = this.#parts;
      const leading = this.#leading();
      if (!leading.ok) return call.settle(leading);
      const overload = pending.overload();
      if (overload !== undefined) return call.settle(notApplied(overload, ""));
      const { claims } = driver.view();
      this.#warnIfFull(claims?.count ?? 0);
      void this.eviction.makeRoom(leading.value);
      const waiting = this.#counted(call, leading.value);
      if (areSameSettings(claims?.settings, settings)) this.#batcher.submit(waiting);
      else this.#submitFirst(waiting).catch(waiting.reject);
    } catch (error) {
      call.reject(error);
    }
  }

  /** Counts the call as pending until it is settled. */
  #counted({ asked, settle, reject }: ClaimsCall, leadership: ActiveLeadership): Waiting {
    const { pending } = this.#parts;
    pending.add();
    return {
      leadership,
      asked,
      settle: (submitted) => {
        pending.remove();
        try {
          settle(this.#answerOf(submitted, asked, leadership));
        } catch (error) {
          reject(error);
        }
      },
      reject: (error) => {
        pending.remove();
        reject(error);
      },
    };
  }

  #answerOf(submitted: Submitted, asked: Asked, leadership: ActiveLeadership): Answer<Claimed> {
    const { gate } = this.#parts;
    if (submitted.type !== "applied") return notApplied(submitted, "");
    const { outcome } = submitted;
    if (outcome instanceof AllGranted) {
      gate.counters.sequenceValuesIssued += outcome.count * outcome.length;
      return ok({ outcome, leadership });
    }
    const requests = eachOf(asked);
    if (outcome.type !== "claimed" || outcome.answers.length !== requests.length)
      return failed(Status.INTERNAL, `the driver answered claim-blocks with ${outcome.type}`);
    requests.forEach(({ blocks }, index) => {
      const answer = outcome.answers[index];
      if (answer?.type !== "granted" || answer.isRepeated) return;
      for (const { count } of blocks) gate.counters.sequenceValuesIssued += count;
    });
    return ok({ outcome, leadership });
  }

  /** A new session, in which requests without a claim can be sent again. */
  async openSession(): Promise<Answer<{ readonly id: number; readonly epoch: Epoch }>> {
    const { driver, pending, settings } = this.#parts;
    if (settings.maxSessions === 0)
      return failed(Status.RESOURCE_EXHAUSTED, "this server keeps no sessions");
    const leading = this.#leading();
    if (!leading.ok) return leading;
    const leadership = leading.value;
    const { epoch, leaseClock } = leadership;
    const submitted = await pending.run(async () => {
      const isFull = (driver.view().claims?.sessionCount ?? 0) >= settings.maxSessions;
      if (isFull) await this.eviction.makeRoom(leadership, 1);
      return (
        (await this.prepare(leadership)) ??
        driver.submit({ type: "session-open", epoch, now: leaseClock.now() })
      );
    });
    if (submitted.type !== "applied") return notApplied(submitted, "");
    void this.eviction.makeRoom(leadership);
    const { outcome } = submitted;
    if (outcome.type === "session-opened") return ok({ id: outcome.id, epoch });
    return outcome.type === "claims-refused" && outcome.refusal.reason === "session-limit"
      ? failed(Status.RESOURCE_EXHAUSTED, `there are ${outcome.refusal.limit} sessions`)
      : failed(Status.INTERNAL, `the driver answered session-open with ${outcome.type}`);
  }

  async closeSession(id: number): Promise<Answer<{ readonly epoch: Epoch }>> {
    const { driver, gate, pending } = this.#parts;
    const { leadership } = gate;
    if (leadership === undefined) return gate.refuse();
    const { epoch } = leadership;
    // before the first session the command would be refused, and could not be read by all
    if (driver.view().claims?.session(id) === undefined) return ok({ epoch });
    const submitted = await pending.run(() => driver.submit({ type: "session-close", epoch, id }));
    return submitted.type === "applied" ? ok({ epoch }) : notApplied(submitted, "");
  }

  #leading(): Answer<ActiveLeadership> {
    const { gate, driver } = this.#parts;
    const { leadership } = gate;
    if (leadership === undefined || gate.clockToRecord() === undefined) return gate.refuse();
    const obstacle = whyNoClaims(driver);
    return obstacle === undefined ? ok(leadership) : failed(Status.UNIMPLEMENTED, obstacle);
  }

  /** While no settings are on record, or others than this server's. */
  async #submitFirst(waiting: Waiting): Promise<void> {
    const { gate, driver } = this.#parts;
    const { leadership, asked, settle } = waiting;
    if (driver.view().claims?.settings === undefined) {
      if ((await gate.confirmed({ view: true })) !== leadership)
        return settle({ type: "not-applied", reason: "not-leader" });
      const answers = this.#refusalsOfFirst(eachOf(asked));
      if (answers !== undefined)
        return settle({ type: "applied", outcome: { type: "claimed", answers } });
    }
    const unprepared = await this.prepare(leadership);
    if (unprepared === undefined) this.#batcher.submit(waiting);
    else settle(unprepared);
  }

  /**
   * The answers where none of the first requests would be granted: a mistake must not put on record
   * what earlier releases cannot read.
   */
  #refusalsOfFirst(requests: readonly ClaimRequest[]): readonly ClaimAnswer[] | undefined {
    const { driver, settings } = this.#parts;
    const view = driver.view();
    const { limits } = view;
    if (limits === undefined || !hasClaims(view) || view.claims.settings !== undefined)
      return undefined;
    const draft = new OracleDraft(view);
    draft.change({ type: "claim-settings", settings, undatedUntilMs: 0 });
    const answers = requests.map((request) => grantClaim(draft, limits, request));
    return answers.some(({ type }) => type === "granted") ? undefined : answers;
  }

  /**
   * Turns claims on if an application's entry was refused for lack of them. That entry is already
   * in the format of claims, so this closes no way back to an earlier release.
   */
  enableIfRefused(leadership: ActiveLeadership): void {
    const { driver } = this.#parts;
    if (driver.view().claims?.settings !== undefined || driver.hasRefusedClaim?.() !== true) return;
    if (whyNoClaims(driver) === undefined) void this.prepare(leadership);
  }

  /** Puts this server's settings on record where others are, or none. Returns why it could not. */
  async prepare(
    leadership: ActiveLeadership,
  ): Promise<Exclude<Submitted, { type: "applied" }> | undefined> {
    const { driver, settings } = this.#parts;
    if (areSameSettings(driver.view().claims?.settings, settings)) return undefined;
    const { epoch, leaseClock } = leadership;
    this.#changing ??= driver
      .submit({ type: "claim-settings", epoch, now: leaseClock.now(), settings })
      .finally(() => {
        this.#changing = undefined;
      });
    const submitted = await this.#changing;
    return submitted.type === "applied" ? undefined : submitted;
  }

  #warnIfFull(count: number): void {
    const { settings, logger } = this.#parts;
    if (count < NEARLY_FULL * settings.maxClaims) this.#hasWarned = false;
    else if (!this.#hasWarned) {
      this.#hasWarned = true;
      logger.warn(
        { event: "claims-nearly-full", claims: count, limit: settings.maxClaims },
        `there are ${count} claims, and new ones are refused from ${settings.maxClaims} on: raise --claims-max, or let old ones be forgotten with --claim-retention`,
      );
    }
  }
}

function hasClaims(view: OracleView): view is OracleView & OracleState {
  return view.claims !== undefined;
}
