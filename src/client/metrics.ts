import { types } from "node:util";
import { messageOf } from "../lib/base/errors.ts";
import type { LogFields, Logger } from "../lib/base/logger.ts";
import { runDetached } from "../lib/platform/context.ts";
import { nextTick } from "../lib/platform/schedulers.ts";

/** The reason for a retry. It is the `reason` label of `tsoracle_client_retries_total`. */
export type RetryReason =
  "connect_failure" | "not_leader" | "transport" | "decode_error" | "deadline_exceeded";

/**
 * A sink for the client's Prometheus-style metrics, which are listed in `docs/reference/client.md`.
 * The methods are called at the end of an event loop turn and should return quickly.
 */
export interface ClientMetrics {
  /** Adds to a counter. */
  add(name: ClientCounter, amount: number, labels?: { readonly reason: RetryReason }): void;
  /** Sets a gauge. */
  set(name: ClientGauge, value: number): void;
  /** Adds an observation to a histogram. */
  observe(name: ClientHistogram, seconds: number): void;
}

/** The names of the client's counters. */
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

/**
 * The names of the client's gauges: the number of callers waiting for the next timestamp request,
 * and the number of timestamp requests in flight (0 or 1).
 */
export type ClientGauge = "tsoracle_client_queue_depth" | "tsoracle_client_in_flight";

/** The names of the client's histograms. */
export type ClientHistogram = "tsoracle_client_connect_duration_seconds";

/**
 * Isolates the client from the application's `metrics`. Calls are deferred to the end of the event
 * loop turn, when the client's state is consistent, so the callbacks may call the client. After a
 * callback throws, no further callbacks are made.
 */
export function guardedMetrics(metrics: ClientMetrics | undefined, logger: Logger): ClientMetrics {
  if (metrics === undefined) return NO_METRICS;
  let active: ClientMetrics | undefined = metrics;
  let pending: ((metrics: ClientMetrics) => unknown)[] = [];
  const onFailure = (error: unknown): void => {
    if (active !== undefined) {
      logger.error(
        { event: "client-metrics-failed", error: messageOf(error) },
        "a metrics callback threw an error; client metrics are now disabled",
      );
    }
    active = undefined;
  };
  const flush = (): void => {
    const calls = pending;
    pending = [];
    for (const call of calls) {
      try {
        const result: unknown = active === undefined ? undefined : call(active);
        if (types.isPromise(result)) result.catch(onFailure);
      } catch (error) {
        onFailure(error); // the application's code can throw anything
      }
    }
  };
  const later = (call: (metrics: ClientMetrics) => unknown): void => {
    if (active === undefined) return;
    if (pending.push(call) === 1) nextTick(() => runDetached(flush));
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
