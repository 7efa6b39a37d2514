/** The load of `tsoracle bench`: callers, what they call, and the counts and latencies. */
import { createHistogram, type RecordableHistogram } from "node:perf_hooks";
import { setTimeout as delay } from "node:timers/promises";
import { messageOf, OracleError } from "../../base/errors.ts";
import type { OracleClient } from "../../client/index.ts";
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

/** A caller's pause after a failure, so that callers do not spin while the server is down. */
const AFTER_FAILURE_MS = 100;
/** Longer than any call may take. */
const LATENCY_MAX_US = 86_400_000_000;

/** The call that each caller repeats. */
export function callOf(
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

/** The callers, and the counts and latencies of their calls. */
export class Load {
  /** Latencies of the measured calls, µs. */
  readonly measured = newHistogram();
  /** Latencies of the calls that succeeded since the last live line, µs. */
  readonly recent = newHistogram();
  /** Number of calls that succeeded before or after the measured time. */
  unmeasured = 0;
  /** Number of errors of the whole run, by code. */
  readonly errors = new Map<string, number>();
  /** The last error as the end of a message, `: ...`; empty if there was none. */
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
   * @throws OracleError TSO_INVALID_ARGUMENT: every further call would be refused as well.
   */
  async keepCalling(call: () => Promise<unknown>): Promise<void> {
    for (let calledAt = performance.now(); this.#phase !== "ending"; ) {
      try {
        await call();
      } catch (error) {
        this.#onFailure(error);
        if (!this.#isEnding()) await delay(AFTER_FAILURE_MS);
        calledAt = performance.now();
        continue;
      }
      const now = performance.now();
      this.#onSuccess(Math.max(1, Math.round((now - calledAt) * 1_000)));
      calledAt = now; // one clock reading per call
    }
  }

  #onSuccess(latencyUs: number): void {
    this.recent.record(latencyUs);
    if (this.#phase === "measured") this.measured.record(latencyUs);
    else this.unmeasured += 1;
  }

  #onFailure(error: unknown): void {
    if (!(error instanceof OracleError) || error.code === "TSO_INVALID_ARGUMENT") throw error;
    this.errors.set(error.code, (this.errors.get(error.code) ?? 0) + 1);
    this.lastFailure = `: ${messageOf(error)}`;
  }

  #isEnding(): boolean {
    return this.#phase === "ending";
  }
}

function newHistogram(): RecordableHistogram {
  return createHistogram({ lowest: 1, highest: LATENCY_MAX_US, figures: 3 });
}
