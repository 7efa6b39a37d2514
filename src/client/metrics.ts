import { messageOf } from "../base/errors.ts";
import type { LogFields, Logger } from "../base/logger.ts";

/** Why a request is tried again. */
export type RetryReason =
  | "connect_failure"
  | "not_leader"
  | "transport"
  | "decode_error"
  | "deadline_exceeded";

/**
 * Receives the client's metrics, in Prometheus' terms. `docs/reference/client.md` lists them and connects
 * them to prom-client. The methods are called at the end of a turn of the event loop and should
 * return quickly.
 */
export interface ClientMetrics {
  /** Adds to a counter. */
  add(name: ClientCounter, amount: number, labels?: { readonly reason: RetryReason }): void;
  /** Sets a gauge. */
  set(name: ClientGauge, value: number): void;
  /** Adds an observation to a histogram. */
  observe(name: ClientHistogram, seconds: number): void;
}

export type ClientCounter =
  | "tsoracle_client_not_leader_total"
  | "tsoracle_client_leader_pivots_total"
  | "tsoracle_client_retries_total"
  | "tsoracle_client_leader_hint_decode_failures_total"
  | "tsoracle_client_leader_hint_stale_total"
  | "tsoracle_client_leader_redirect_cap_total"
  | "tsoracle_client_leader_redirect_total_cap_total"
  | "tsoracle_client_connect_failures_total"
  | "tsoracle_client_abandoned_waiters_total"
  | "tsoracle_client_stale_answers_total"
  | "tsoracle_client_timestamps_total";

/** Callers that wait for the next request for timestamps; such requests under way, 0 or 1. */
export type ClientGauge = "tsoracle_client_queue_depth" | "tsoracle_client_in_flight";

export type ClientHistogram = "tsoracle_client_connect_duration_seconds";

/**
 * Protects the client from the application's `metrics`. They are called at the end of the turn of
 * the event loop, when no change of the client's state is half done, so they may call the client
 * themselves. Once they have thrown, they are not called again.
 */
export function guardedMetrics(metrics: ClientMetrics | undefined, logger: Logger): ClientMetrics {
  if (metrics === undefined) return NO_METRICS;
  let active: ClientMetrics | undefined = metrics;
  let pending: ((metrics: ClientMetrics) => unknown)[] = [];
  const onFailure = (error: unknown): void => {
    if (active !== undefined)
      logger.error(
        { event: "client-metrics-failed", error: messageOf(error) },
        "the client's metrics threw an error and are not called again",
      );
    active = undefined;
  };
  const flush = (): void => {
    const calls = pending;
    pending = [];
    for (const call of calls) {
      try {
        const result: unknown = active === undefined ? undefined : call(active);
        if (result instanceof Promise) result.catch(onFailure);
      } catch (error) {
        onFailure(error); // the application's code can throw anything
      }
    }
  };
  const later = (call: (metrics: ClientMetrics) => unknown): void => {
    if (active === undefined) return;
    if (pending.push(call) === 1) process.nextTick(flush);
  };
  return {
    add: (name, amount, labels) => later((each) => each.add(name, amount, labels)),
    set: (name, value) => later((each) => each.set(name, value)),
    observe: (name, seconds) => later((each) => each.observe(name, seconds)),
  };
}

export const NO_METRICS: ClientMetrics = {
  add: () => undefined,
  set: () => undefined,
  observe: () => undefined,
};

/** Protects the client from a `logger` that throws. */
export function guardedLogger(logger: Logger): Logger {
  const guarded =
    (level: keyof Logger) =>
    (fields: LogFields, message: string): void => {
      try {
        logger[level](fields, message);
      } catch {
        // there is no other place to report it
      }
    };
  return {
    debug: guarded("debug"),
    info: guarded("info"),
    warn: guarded("warn"),
    error: guarded("error"),
  };
}
