/** The load generator of `tsoracle bench`. */
import { createHistogram, type RecordableHistogram } from "node:perf_hooks";
import { setTimeout as delay } from "node:timers/promises";
import type { OracleClient } from "../../client/index.ts";
import { isAccessError, messageOf, OracleError } from "../../lib/base/errors.ts";
import type { ConnectionFlags } from "../remote/connection.ts";

export const MODES = ["ts", "batch", "seq"] as const;

/** Durations are in ms. */
export interface BenchFlags extends ConnectionFlags {
  readonly mode: (typeof MODES)[number];
  readonly batch: number;
  readonly key: string;
  readonly callers: number;
  readonly duration: number;
  readonly warmup: number;
}

/** How long a caller pauses after a failure, so that it does not spin while the server is down. */
const FAILURE_PAUSE_MS = 100;
/** One day, which exceeds the longest possible call. */
const LATENCY_MAX_US = 86_400_000_000;

/** Returns the call that each caller repeats. */
export function createCall(
  client: OracleClient,
  { mode, batch, key }: BenchFlags,
): () => Promise<unknown> {
  switch (mode) {
    case "ts":
      return () => client.getTs();
    case "batch":
      return () => client.getTsRange(batch);
    case "seq":
      return () => client.getSeq(key);
    default:
      return mode satisfies never;
  }
}

/** Runs the callers and records the counts and latencies of their calls. */
export class Load {
  /** Latencies of the measured calls, in µs. */
  readonly measured = createLatencyHistogram();
  /** Latencies of the calls that succeeded since the last progress line, in µs. */
  readonly recent = createLatencyHistogram();
  /** The number of calls that succeeded before or after the measurement. */
  unmeasured = 0;
  /** The number of errors in the entire run, by error code. */
  readonly errors = new Map<string, number>();
  /** The last error, formatted as a message suffix (`: ...`). Empty if there was no error. */
  lastFailure = "";
  elapsedMs = 0;
  #phase: "warm-up" | "measured" | "ending" = "warm-up";
  #beganAt = 0;

  get phase(): string {
    return this.#phase;
  }

  measure(): void {
    this.#phase = "measured";
    this.#beganAt = performance.now();
  }

  end(): void {
    if (this.#phase === "measured") this.elapsedMs = performance.now() - this.#beganAt;
    this.#phase = "ending";
  }

  /**
   * Runs one caller: it repeats `call` until the run ends.
   * @throws OracleError TSO_INVALID_ARGUMENT, TSO_UNAUTHENTICATED or TSO_DENIED: every further call
   * would be refused as well.
   */
  async keepCalling(call: () => Promise<unknown>): Promise<void> {
    for (let calledAt = performance.now(); this.#phase !== "ending";) {
      try {
        await call();
      } catch (error) {
        this.#onFailure(error);
        if (!this.#isEnding()) await delay(FAILURE_PAUSE_MS);
        calledAt = performance.now();
        continue;
      }
      const now = performance.now();
      this.#onSuccess(Math.max(1, Math.round((now - calledAt) * 1_000)));
      calledAt = now; // Reused so that each call reads the clock only once.
    }
  }

  #onSuccess(latencyUs: number): void {
    this.recent.record(latencyUs);
    if (this.#phase === "measured") this.measured.record(latencyUs);
    else this.unmeasured += 1;
  }

  #onFailure(error: unknown): void {
    if (
      !(error instanceof OracleError) ||
      error.code === "TSO_INVALID_ARGUMENT" ||
      isAccessError(error)
    ) {
      throw error;
    }
    this.errors.set(error.code, (this.errors.get(error.code) ?? 0) + 1);
    this.lastFailure = `: ${messageOf(error)}`;
  }

  #isEnding(): boolean {
    return this.#phase === "ending";
  }
}

function createLatencyHistogram(): RecordableHistogram {
  return createHistogram({ lowest: 1, highest: LATENCY_MAX_US, figures: 3 });
}
