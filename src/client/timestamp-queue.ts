/**
 * Serves all callers of `getTs` with one request at a time. A request is for every caller that
 * waits when it is sent, up to 2^18 timestamps; later callers use the next one. So each timestamp
 * was allocated after its caller asked for it. Timestamps whose callers have given up are
 * discarded, never kept for others.
 */

import type { Epoch } from "../base/epoch.ts";
import { OracleError } from "../base/errors.ts";
import type { GetTsRequest, GetTsResponse } from "../gen/tsoracle/v1/tso.ts";
import type { Endpoint } from "../net/endpoint.ts";
import { GRANT_COUNT_MAX, type Timestamp } from "../oracle/rules/timestamp.ts";
import { readTimestamps } from "./answers.ts";
import type { Reply } from "./connection/transport.ts";
import { DeadlineTimer } from "./deadline-timer.ts";
import type { CallLimits } from "./limits.ts";
import type { TimestampRange } from "./results.ts";
import { type Attempt, attempt } from "./routing/attempt.ts";
import { nextPass, type RetryContext, recordAbandoned } from "./routing/retry.ts";
import type { Search } from "./routing/search.ts";
import { judge, type Verdict } from "./routing/verdict.ts";

export interface TimestampQueueOptions {
  /** Callers that may wait. */
  readonly queueMax: number;
  /** Deadline of callers that do not name one, ms. */
  readonly deadlineMs: number;
}

/** Minimum time before a search without an answer is replaced by a new one, ms. */
const SEARCH_MIN_MS = 10_000;

/** A longer queue is compacted as soon as more than half of its callers have given up. */
const COMPACT_FROM = 1_024;

/**
 * Callers that arrive before the next `process.nextTick` callback. The clock is read then, once for
 * all, so that none expires early.
 */
interface Arrivals {
  /** The reading of the clock from which their deadlines count. */
  deadlinesFrom: number | undefined;
  /** The shortest deadline of these callers, ms. */
  shortestMs: number;
}

interface Waiter {
  readonly count: number;
  readonly deliver: (first: Timestamp, epoch: Epoch) => void;
  readonly reject: (reason: unknown) => void;
  readonly deadlineMs: number;
  readonly arrivals: Arrivals;
  stopListening: (() => void) | undefined;
  isSettled: boolean;
  /** Whether the request under way is for this caller. */
  inRequest: boolean;
  /** Whether an earlier request was for this caller, and failed. */
  wasTried: boolean;
}

export class TimestampQueue {
  readonly #context: RetryContext;
  readonly #options: TimestampQueueOptions;
  /** Callers for the next request, in order of arrival. Settled ones stay until it is compacted. */
  #waiting: Waiter[] = [];
  /** Callers in the request under way. */
  #batch: readonly Waiter[] = [];
  /** Number of callers in both lists that are not settled. */
  #unsettled = 0;
  /** Number of callers in `#batch` that are not settled. */
  #unsettledInBatch = 0;
  #arrivals: Arrivals | undefined;
  #isSending = false;
  #attempt: Attempt<GetTsResponse> | undefined;
  #search: Search | undefined;
  #searchEndsAt = 0;
  /** The previous search: it knows why there is no answer, when the new one does not know yet. */
  #earlierSearch: Search | undefined;
  #endPause: (() => void) | undefined;
  readonly #deadlines: DeadlineTimer;
  #closed: OracleError | undefined;
  /** The highest timestamp delivered so far. An answer that does not lie above it is refused. */
  #last = -1n;

  constructor(context: RetryContext, options: TimestampQueueOptions) {
    this.#context = context;
    this.#options = options;
    this.#deadlines = new DeadlineTimer(context.timers, (now) => this.#expire(now));
  }

  /**
   * Asks for `count` consecutive timestamps, 1 to 2^18. Calls `deliver` with the first one and the
   * epoch of the leader, or `reject`, once.
   */
  add(
    count: number,
    limits: CallLimits,
    deliver: (first: Timestamp, epoch: Epoch) => void,
    reject: (reason: unknown) => void,
  ): void {
    if (this.#closed !== undefined) return reject(this.#closed);
    const { queueMax } = this.#options;
    if (this.#unsettled >= queueMax)
      return reject(
        new OracleError(
          "TSO_OVERLOADED",
          `queueMax ${queueMax} callers wait for timestamps already`,
        ),
      );
    const { deadlineMs, signal } = limits;
    const arrivals = this.#arrivals ?? this.#beginArrivals();
    if (deadlineMs < arrivals.shortestMs) arrivals.shortestMs = deadlineMs;
    const waiter: Waiter = {
      count,
      deliver,
      reject,
      deadlineMs,
      arrivals,
      stopListening: undefined,
      isSettled: false,
      inRequest: false,
      wasTried: false,
    };
    if (signal !== undefined)
      waiter.stopListening = this.#context.aborts.on(signal, () =>
        this.#reject(waiter, signal.reason),
      );
    this.#waiting.push(waiter);
    this.#unsettled += 1;
  }

  close(error: OracleError): void {
    this.#closed = error;
    this.#rejectAll(error);
    this.#deadlines.stop();
  }

  #beginArrivals(): Arrivals {
    const arrivals: Arrivals = { deadlinesFrom: undefined, shortestMs: Number.POSITIVE_INFINITY };
    this.#arrivals = arrivals;
    process.nextTick(() => this.#endArrivals(arrivals));
    return arrivals;
  }

  #endArrivals(arrivals: Arrivals): void {
    this.#arrivals = undefined;
    arrivals.deadlinesFrom = this.#context.timers.now();
    this.#deadlines.add(arrivals.deadlinesFrom + arrivals.shortestMs);
    if (this.#isSending) return;
    this.#isSending = true;
    void this.#sendLoop();
  }

  /** Sends one request after the other until no caller waits. Only a bug can make it throw. */
  async #sendLoop(): Promise<void> {
    try {
      while (this.#unsettled > 0) {
        await this.#sendOnce();
        await nextTick(); // callers that ask again at once join the next request
      }
    } catch (error) {
      this.#rejectAll(error);
    } finally {
      this.#endSearch();
      this.#waiting = this.#waiting.filter(({ isSettled }) => !isSettled);
      this.#isSending = false;
      this.#context.metrics.set("tsoracle_client_queue_depth", 0);
    }
  }

  /** Asks the next node of the search, or waits for its next pass. */
  async #sendOnce(): Promise<void> {
    const search = this.#currentSearch();
    const endpoint = search.next();
    if (endpoint === undefined) return this.#nextPass(search);
    const { leaders, metrics, timers } = this.#context;
    let total = 0;
    // made when there is a connection, so that it includes callers that arrived meanwhile
    const request = (): GetTsRequest => {
      total = this.#takeBatch();
      metrics.set("tsoracle_client_queue_depth", this.#waiting.length);
      return { count: total };
    };
    metrics.set("tsoracle_client_in_flight", 1);
    // no deadline: the callers have their own, and end the attempt when none of them is left
    this.#attempt = attempt(this.#context, endpoint, "getTs", request, Number.POSITIVE_INFINITY);
    const reply = await this.#attempt.reply;
    this.#attempt = undefined;
    metrics.set("tsoracle_client_in_flight", 0);
    const result = this.#resultOf(endpoint, reply, total);
    const now = timers.now();
    if (result.type === "value") {
      leaders.recordAnswer(endpoint, result.value.epoch, now);
      return this.#deliver(result.value);
    }
    const error = search.learn(endpoint, result, now);
    if (error === undefined) return this.#requeue();
    this.#endSearch();
    for (const waiter of this.#batch) this.#reject(waiter, error);
    this.#batch = [];
  }

  /** Takes callers from the front, as many as one grant can serve. Returns their sum. */
  #takeBatch(): number {
    if (this.#waiting.length !== this.#unsettled)
      this.#waiting = this.#waiting.filter(({ isSettled }) => !isSettled);
    let total = 0;
    let taken = 0;
    for (const waiter of this.#waiting) {
      if (total + waiter.count > GRANT_COUNT_MAX) break;
      waiter.inRequest = true;
      total += waiter.count;
      taken += 1;
    }
    this.#unsettledInBatch = taken;
    this.#batch = taken === this.#waiting.length ? this.#waiting : this.#waiting.slice(0, taken);
    this.#waiting = taken === this.#waiting.length ? [] : this.#waiting.slice(taken);
    return total;
  }

  /**
   * The timestamps of a reply; or a verdict, where there are none or they must not be delivered.
   */
  #resultOf(
    endpoint: Endpoint,
    reply: Reply<GetTsResponse>,
    asked: number,
  ): { readonly type: "value"; readonly value: TimestampRange } | Verdict {
    if (reply.type !== "answer") return judge("getTs", endpoint, reply);
    const reading = readTimestamps(reply.value, asked);
    if (reading.type === "malformed") return broken(reading.detail);
    const { first, epoch } = reading.value;
    const { leaders } = this.#context;
    if (leaders.epoch !== undefined && epoch < leaders.epoch) return { type: "stale", epoch };
    if (first <= this.#last)
      return broken(`went back: answered ${first}, and ${this.#last} was handed out before`);
    return reading;
  }

  /** The hot loop: gives each caller its part, in order of arrival. */
  #deliver(answer: TimestampRange): void {
    this.#endSearch();
    const { epoch } = answer;
    let next: bigint = answer.first;
    this.#last = next + BigInt(answer.count) - 1n;
    for (const waiter of this.#batch) {
      if (!waiter.isSettled) {
        waiter.isSettled = true;
        waiter.stopListening?.();
        this.#unsettled -= 1;
        waiter.deliver(next as Timestamp, epoch);
      }
      next += waiter.count === 1 ? 1n : BigInt(waiter.count);
    }
    this.#batch = [];
    this.#context.metrics.add("tsoracle_client_timestamps_total", answer.count);
  }

  /** After a failed request: its callers wait again, before all others. */
  #requeue(): void {
    for (const waiter of this.#batch) {
      waiter.inRequest = false;
      waiter.wasTried = true;
    }
    this.#waiting = [...this.#batch, ...this.#waiting].filter(({ isSettled }) => !isSettled);
    this.#batch = [];
  }

  async #nextPass(search: Search): Promise<void> {
    const error = await nextPass(search, this.#context, (end) => {
      this.#endPause = end;
    });
    if (error === undefined) return;
    // A node reported a failure, and none showed that another one leads. This ends the callers that
    // were in a request; later callers begin a new search.
    this.#endSearch();
    for (const waiter of this.#waiting.filter(({ wasTried }) => wasTried))
      this.#reject(waiter, error);
  }

  #rejectAll(reason: unknown): void {
    for (const waiter of [...this.#batch, ...this.#waiting]) this.#reject(waiter, reason);
  }

  #reject(waiter: Waiter, reason: unknown): void {
    if (waiter.isSettled) return;
    waiter.isSettled = true;
    waiter.stopListening?.();
    this.#unsettled -= 1;
    waiter.reject(reason);
    this.#context.metrics.add("tsoracle_client_abandoned_waiters_total", 1);
    if (this.#waiting.length > COMPACT_FROM && this.#waiting.length > 2 * this.#unsettled)
      this.#waiting = this.#waiting.filter(({ isSettled }) => !isSettled);
    if (waiter.inRequest) this.#unsettledInBatch -= 1;
    if (this.#unsettled === 0) this.#endPause?.();
    // No caller is left that could use the answer, or the connection being made: end the attempt,
    // so that the next caller need not wait for it.
    if (this.#unsettled === 0 || (waiter.inRequest && this.#unsettledInBatch === 0))
      this.#abandonAttempt();
  }

  #abandonAttempt(): void {
    if (this.#attempt === undefined) return;
    // `OracleClient.close` closes all connections itself
    const connection =
      this.#closed === undefined ? recordAbandoned(this.#attempt, this.#context) : "keep";
    this.#attempt.abandon("all its callers have given up", connection);
  }

  /** Rejects expired callers. Returns when the next one expires. */
  #expire(now: number): number {
    let next = Number.POSITIVE_INFINITY;
    for (const waiter of [...this.#batch, ...this.#waiting]) {
      if (waiter.isSettled) continue;
      const expiresAt = (waiter.arrivals.deadlinesFrom ?? now) + waiter.deadlineMs;
      if (expiresAt > now) next = Math.min(next, expiresAt);
      else this.#reject(waiter, this.#timeoutError(waiter.deadlineMs));
    }
    return next;
  }

  #timeoutError(deadlineMs: number): OracleError {
    const informed = [this.#search, this.#earlierSearch].find((search) => search?.hasReason);
    return (informed ?? this.#context.newSearch()).timeoutError(deadlineMs);
  }

  /**
   * One search serves all requests until there is an answer. A search follows at most 64 hints, so
   * one without an answer is replaced after `deadlineMs`, or `SEARCH_MIN_MS` if that is longer.
   */
  #currentSearch(): Search {
    const { timers, newSearch } = this.#context;
    const now = timers.now();
    if (this.#search === undefined || now >= this.#searchEndsAt) {
      this.#earlierSearch = this.#search;
      this.#search = newSearch();
      this.#searchEndsAt = now + Math.max(this.#options.deadlineMs, SEARCH_MIN_MS);
    }
    return this.#search;
  }

  #endSearch(): void {
    this.#search = undefined;
    this.#earlierSearch = undefined;
  }
}

function broken(detail: string): Verdict {
  return { type: "failed", reason: "decode_error", detail, mayBeApplied: false };
}

/** Resolves after callers that were just answered have run. */
function nextTick(): Promise<void> {
  return new Promise((resolve) => process.nextTick(resolve));
}
