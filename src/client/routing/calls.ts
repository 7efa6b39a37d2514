/**
 * Calls for sequences, leases and bounds. Each is tried again until
 * it has an answer, except a request for sequences that may have been applied.
 */

import { OracleError } from "../../base/errors.ts";
import type { Endpoint } from "../../net/endpoint.ts";
import type { Reading } from "../answers.ts";
import type { Messages, Method, Reply } from "../connection/transport.ts";
import type { CallLimits } from "../limits.ts";
import { type Attempt, attempt } from "./attempt.ts";
import { nextPass, type RetryContext, recordAbandoned } from "./retry.ts";
import type { Search } from "./search.ts";
import { isFromLeader, judge, REPEATS, type Verdict } from "./verdict.ts";

export class Calls {
  readonly #context: RetryContext;
  readonly #callsMax: number;
  readonly #running = new Set<Call>();
  /** Callers that wait for a result. One call may serve several of them. */
  #callers = 0;
  #closed: OracleError | undefined;

  constructor(context: RetryContext, callsMax: number) {
    this.#context = context;
    this.#callsMax = callsMax;
  }

  /**
   * Runs `work` for one more caller. An urgent one is admitted even beyond `callsMax`.
   * @throws OracleError TSO_OVERLOADED where `callsMax` callers wait already; TSO_CLOSED.
   */
  async admit<T>(work: () => Promise<T>, isUrgent = false): Promise<T> {
    if (this.#closed !== undefined) throw this.#closed;
    if (!isUrgent && this.#callers >= this.#callsMax)
      throw new OracleError(
        "TSO_OVERLOADED",
        `callsMax ${this.#callsMax} calls are under way already`,
      );
    this.#callers += 1;
    try {
      return await work();
    } finally {
      this.#callers -= 1;
    }
  }

  /**
   * `run` for one caller, within `callsMax`. Renewing and releasing a lease are urgent: a client
   * with many other calls must not lose its leases.
   */
  readonly ask: Calls["run"] = (method, ...rest) =>
    this.admit(
      () => this.run(method, ...rest),
      method === "renewLease" || method === "releaseLease",
    );

  /**
   * Sends the request, to one node after another, until there is an answer or a final error. `read`
   * turns the response into the result; `mayBeDone`: whether an earlier attempt may have been
   * applied. `describe` names the requested values in the error where they are refused: not every
   * server names them.
   * @throws OracleError TSO_OUTCOME_UNKNOWN where the request may have been applied; any other code
   * means that it was not.
   */
  async run<M extends Method, T>(
    method: M,
    request: Messages[M]["request"],
    limits: CallLimits,
    read: (response: Messages[M]["response"], mayBeDone: boolean) => Reading<T>,
    describe?: () => string,
  ): Promise<T> {
    try {
      return await this.start(method, () => request, limits, read).result;
    } catch (error) {
      if (
        describe === undefined ||
        !(error instanceof OracleError) ||
        error.code !== "TSO_INVALID_ARGUMENT"
      )
        throw error;
      throw new OracleError(error.code, `${error.detail}; asked for ${describe()}`, {
        cause: error,
      });
    }
  }

  /**
   * As `run`, for a call that several callers share. `request` is evaluated for each attempt.
   * @throws OracleError TSO_CLOSED
   */
  start<M extends Method, T>(
    method: M,
    request: () => Messages[M]["request"],
    limits: CallLimits,
    read: (response: Messages[M]["response"], mayBeDone: boolean) => Reading<T>,
  ): { readonly call: Call; readonly result: Promise<T> } {
    if (this.#closed !== undefined) throw this.#closed;
    const call = new Call(this.#context, method, limits);
    this.#running.add(call);
    const result = call.run(method, request, read).finally(() => {
      this.#running.delete(call);
      call.release();
    });
    return { call, result };
  }

  close(error: OracleError): void {
    this.#closed = error;
    for (const call of this.#running) call.stop(() => error, "the client was closed", "keep");
  }
}

/** One call with all its attempts, until its deadline or its signal ends it. */
export class Call {
  readonly #context: RetryContext;
  readonly #method: Method;
  readonly #limits: CallLimits;
  readonly #search: Search;
  readonly #expiresAt: number;
  /** Functions that stop the timer of the deadline, and listening to the signal. */
  readonly #releases: (() => void)[] = [];
  #attempt: Attempt<unknown> | undefined;
  #endPause: (() => void) | undefined;
  /** Returns the error with which the call must end; undefined while it may go on. */
  #stopReason: (() => unknown) | undefined;
  /** The failure of an earlier attempt that may have been applied. The request is repeatable. */
  #uncertainty: string | undefined;

  constructor(context: RetryContext, method: Method, limits: CallLimits) {
    this.#context = context;
    this.#method = method;
    this.#limits = limits;
    this.#search = context.newSearch();
    const { timers, aborts } = context;
    const { deadlineMs, givenMs = deadlineMs, signal } = limits;
    this.#expiresAt = timers.now() + deadlineMs;
    this.#releases.push(
      timers.afterKeepingAlive(deadlineMs, () =>
        this.abandon(() => this.#search.timeoutError(givenMs), `no answer within ${givenMs} ms`),
      ),
    );
    if (signal?.aborted === true) this.#stopReason = () => signal.reason;
    else if (signal !== undefined)
      this.#releases.push(
        aborts.on(signal, () => this.abandon(() => signal.reason, "aborted by the caller")),
      );
  }

  /**
   * Ends the call early: `run` throws what `reason` returns, or TSO_OUTCOME_UNKNOWN where the
   * request may have been applied. `why` is part of that error.
   */
  stop(reason: () => unknown, why: string, connection: "keep" | "drop"): void {
    this.#stopReason ??= reason;
    this.#attempt?.abandon(why, connection);
    this.#endPause?.();
  }

  /** As `stop`, because no caller waits any more. */
  abandon(reason: () => unknown, why: string): void {
    const connection =
      this.#attempt === undefined ? "keep" : recordAbandoned(this.#attempt, this.#context);
    this.stop(reason, why, connection);
  }

  /** The error of a caller whose deadline of `givenMs` has passed, if nothing was applied. */
  timeoutError(givenMs: number): OracleError {
    return this.#search.timeoutError(givenMs);
  }

  /** The error of a caller that stops waiting now because of `reason`, while the call continues. */
  errorOnLeaving(reason: unknown, why: string): unknown {
    const running = this.#attempt;
    return this.#withUncertainty(
      reason,
      running?.isSent === true ? `${running.endpoint}: ${why}` : this.#uncertainty,
    );
  }

  release(): void {
    for (const release of this.#releases) release();
  }

  async run<M extends Method, T>(
    method: M,
    request: () => Messages[M]["request"],
    read: (response: Messages[M]["response"], mayBeDone: boolean) => Reading<T>,
  ): Promise<T> {
    const { deadlineMs, givenMs = deadlineMs } = this.#limits;
    for (let attempts = 0; ; ) {
      if (this.#stopReason !== undefined) throw this.#withUncertainty(this.#stopReason());
      const endpoint = this.#search.next();
      if (endpoint === undefined) {
        const error = await nextPass(this.#search, this.#context, (end) => {
          this.#endPause = end;
        });
        if (error !== undefined) throw this.#withUncertainty(error);
        continue;
      }
      const leftMs = this.#leftMs();
      if (leftMs <= 0) throw this.#withUncertainty(this.#search.timeoutError(givenMs));
      // without `#withUncertainty`: such a request is sent again only if nothing was applied
      if (attempts > 0 && !this.#hasTimeForAnother())
        throw this.#search.timeoutError(givenMs - leftMs);
      attempts += 1;
      const running = attempt(this.#context, endpoint, method, request, this.#expiresAt);
      this.#attempt = running;
      const reply = await running.reply;
      this.#attempt = undefined;
      const result = this.#resultOf(endpoint, reply, read);
      if (result.type === "value") return result.value;
      this.#onVerdict(endpoint, result);
    }
  }

  /** The value of a reply; or a verdict, where there is none or it may be out of date. */
  #resultOf<Response, T>(
    endpoint: Endpoint,
    reply: Reply<Response>,
    read: (response: Response, mayBeDone: boolean) => Reading<T>,
  ): { readonly type: "value"; readonly value: T } | Verdict {
    const { leaders, timers } = this.#context;
    if (isFromLeader(this.#method, reply))
      leaders.acceptHint({ endpoint, epoch: undefined }, timers.now());
    if (reply.type !== "answer") return judge(this.#method, endpoint, reply);
    const isRead = REPEATS[this.#method] === "read";
    const reading = read(reply.value, this.#uncertainty !== undefined);
    if (reading.type === "not-leader") return { type: "not-leader", hint: reply.hint };
    if (reading.type === "malformed") {
      const { detail } = reading;
      return { type: "failed", reason: "transport", detail, mayBeApplied: !isRead };
    }
    const { epoch } = reading;
    const isStale = epoch !== undefined && !leaders.recordAnswer(endpoint, epoch, timers.now());
    // What was applied stays applied, whichever node leads now. Only what was read can be outdated.
    return isStale && isRead ? { type: "stale", epoch } : reading;
  }

  /** Returns where another attempt is safe and useful. Throws the error of the call where not. */
  #onVerdict(endpoint: Endpoint, verdict: Verdict): void {
    const error = this.#search.learn(endpoint, verdict, this.#context.timers.now());
    // A lease that is over stays over, whatever an earlier attempt did: the outcome is known.
    if (error !== undefined) throw isLeaseOver(error) ? error : this.#withUncertainty(error);
    if ((verdict.type !== "lost" && verdict.type !== "failed") || !verdict.mayBeApplied) return;
    const detail = `${endpoint}: ${verdict.detail}`;
    if (REPEATS[this.#method] === "once") {
      const cause = this.#stopReason?.();
      throw new OracleError(
        "TSO_OUTCOME_UNKNOWN",
        `${this.#method === "initSeq" ? "the first value may be set" : "the block may be used up"}; ${detail}`,
        cause === undefined ? {} : { cause },
      );
    }
    this.#uncertainty = detail;
  }

  /** `error`, or TSO_OUTCOME_UNKNOWN if an attempt may have been applied. */
  #withUncertainty(error: unknown, uncertainty = this.#uncertainty): unknown {
    if (uncertainty === undefined) return error;
    const isForValues = this.#method === "claimSeq";
    const what = isForValues ? "the values may be taken" : `${this.#method} may have been done`;
    return new OracleError("TSO_OUTCOME_UNKNOWN", `${what}; ${uncertainty}`, { cause: error });
  }

  /**
   * A request that must not be sent twice is not sent again with little time left: it would
   * probably run into the deadline, and its outcome would be unknown.
   */
  #hasTimeForAnother(): boolean {
    if (REPEATS[this.#method] !== "once") return true;
    return this.#leftMs() >= Math.min(this.#context.timeoutMs, this.#limits.deadlineMs / 5);
  }

  #leftMs(): number {
    return this.#expiresAt - this.#context.timers.now();
  }
}

function isLeaseOver({ code }: OracleError): boolean {
  return code === "TSO_LEASE_LOST" || code === "TSO_FENCED";
}
