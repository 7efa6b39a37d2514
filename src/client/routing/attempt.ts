import { failpoint, isDropped } from "../../lib/base/failpoints.ts";
import type { Endpoint } from "../../lib/net/endpoint.ts";
import type { ClientTimers } from "../../lib/platform/timers.ts";
import type {
  Cancel,
  Connected,
  LossReason,
  Messages,
  Method,
  Reply,
  Transport,
} from "../connection/transport.ts";
import type { ClientMetrics } from "../metrics.ts";
import { REPEATS } from "./verdict.ts";

export interface Attempt<T> {
  /** Never rejects. */
  readonly reply: Promise<Reply<T>>;
  readonly endpoint: Endpoint;
  readonly startedAt: number;
  /** Whether the request has left this process. */
  readonly isSent: boolean;
  /**
   * Ends the attempt now, with a reply of type "lost". "drop" also closes the connection, so that
   * the next attempt opens a new one.
   */
  abandon(why: string, connection: "keep" | "drop"): void;
  /** Ends the attempt now, as if its timeout had expired. */
  timeOut(why: string): void;
}

export interface AttemptContext {
  readonly transport: Transport;
  readonly timers: ClientTimers;
  readonly metrics: ClientMetrics;
  /** Timeout for the node's response, in ms. */
  readonly timeoutMs: number;
}

/** The longest timeout, as a multiple of the configured one. */
const GROWTH_MAX = 16;

/**
 * Doubles the timeout with the time that a caller has waited. A step that is slower than a fixed
 * timeout would be abandoned on every attempt.
 */
export function lengthen(context: AttemptContext, waitedMs: number): AttemptContext {
  const doublings = Math.floor(Math.log2(Math.max(1, waitedMs / context.timeoutMs)));
  if (doublings === 0) return context;
  return { ...context, timeoutMs: context.timeoutMs * Math.min(2 ** doublings, GROWTH_MAX) };
}

/**
 * Sends one request to one node, once, connecting first if necessary. If connecting fails, the
 * request is never sent, so its outcome is known. `request` is called when the connection is ready.
 * Nothing is sent after `expiresAt`.
 */
export function attempt<M extends Method>(
  context: AttemptContext,
  endpoint: Endpoint,
  method: M,
  request: () => Messages[M]["request"],
  expiresAt: number,
): Attempt<Messages[M]["response"]> {
  return new RunningAttempt(context, endpoint, method, request, expiresAt);
}

class RunningAttempt<M extends Method> implements Attempt<Messages[M]["response"]> {
  readonly endpoint: Endpoint;
  readonly startedAt: number;
  readonly reply: Promise<Reply<Messages[M]["response"]>>;
  readonly #context: AttemptContext;
  readonly #method: M;
  readonly #request: () => Messages[M]["request"];
  readonly #expiresAt: number;
  // Cleared once the reply is known. The network layer retains a call's callback for a while, which
  // would keep everything that the callback refers to alive.
  #settle: ((reply: Reply<Messages[M]["response"]>) => void) | undefined;
  #cancel: Cancel | undefined;
  #stopTimer: (() => void) | undefined;
  isSent = false;

  constructor(
    context: AttemptContext,
    endpoint: Endpoint,
    method: M,
    request: () => Messages[M]["request"],
    expiresAt: number,
  ) {
    this.endpoint = endpoint;
    this.startedAt = context.timers.now();
    this.#context = context;
    this.#method = method;
    this.#request = request;
    this.#expiresAt = expiresAt;
    this.reply = new Promise((resolve) => {
      this.#settle = resolve;
    });
    // Losing one of these requests is expensive: it leaves a gap or, if the request can be retried,
    // costs a full timeout.
    const isProven = REPEATS[method] === "once" || method === "claimSeq";
    if (context.transport.isReady(endpoint, { isProven })) this.#send();
    else this.#connect(isProven);
  }

  abandon(why: string, connection: "keep" | "drop"): void {
    // A connection attempt has a separate timeout, and later requests can use the connection.
    this.#lose(this.isSent ? connection : "keep", "abandoned", why);
  }

  timeOut(why: string): void {
    this.#lose(this.isSent ? "drop" : "keep", "deadline_exceeded", why);
  }

  #connect(isProven: boolean): void {
    const { transport, timers, metrics } = this.#context;
    const onConnected = (result: Connected): void => {
      metrics.observe(
        "tsoracle_client_connect_duration_seconds",
        (timers.now() - this.startedAt) / 1000,
      );
      if (result.type === "ready") return this.#send();
      metrics.add("tsoracle_client_connect_failures_total", 1);
      const details = result.details ?? "the connection was refused";
      this.#end({ type: "lost", sent: false, reason: "connect_failure", details });
    };
    this.#cancel = transport.connect(this.endpoint, onConnected, { isProven });
  }

  #send(): void {
    const { transport, timers, timeoutMs } = this.#context;
    const leftMs = this.#expiresAt - timers.now();
    if (leftMs <= 0) {
      return this.#end({
        type: "lost",
        sent: false,
        reason: "abandoned",
        details: "the deadline passed before the request was sent",
      });
    }
    // The attempt timeout does not apply to a request that must not be sent twice, because its
    // outcome would be unknown. Such an attempt lasts until the caller abandons it at the deadline.
    if (REPEATS[this.#method] !== "once" && timeoutMs < leftMs) {
      this.#stopTimer = timers.afterKeepingAlive(timeoutMs, () =>
        this.timeOut(`no answer within ${timeoutMs} ms`),
      );
    }
    this.isSent = true;
    const request = this.#request();
    if (isDropped("client/before-send")) return;
    this.#cancel = transport.send(this.endpoint, this.#method, request, (reply) => {
      if (!isDropped("client/before-delivery")) this.#end(reply);
    });
    void failpoint("client/after-send");
  }

  #lose(connection: "keep" | "drop", reason: LossReason, details: string): void {
    if (this.#settle === undefined) return;
    this.#cancel?.(connection);
    this.#end({ type: "lost", sent: this.isSent, reason, details });
  }

  #end(reply: Reply<Messages[M]["response"]>): void {
    const settle = this.#settle;
    this.#settle = undefined;
    this.#cancel = undefined;
    this.#stopTimer?.();
    settle?.(reply);
  }
}
