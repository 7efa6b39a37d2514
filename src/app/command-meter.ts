/** Counts the calls of one command that this node makes, as their callers experience them. */
import { OracleError } from "../base/errors.ts";
import { DURATION_BOUNDS_S, Histogram } from "../base/measures.ts";
import type { CommandReadings } from "../server/shared/log-status.ts";
import type { PeerTimers } from "../timers.ts";

export class CommandMeter implements CommandReadings {
  readonly machine: string;
  readonly command: string;
  readonly durations = new Histogram(DURATION_BOUNDS_S);
  /** Prometheus misses the first increase of a series that did not start at 0. */
  readonly failures: Record<string, number> = { TSO_COMMAND_FAILED: 0, TSO_COMMAND_REFUSED: 0 };
  readonly #timers: PeerTimers;

  constructor(machine: string, command: string, timers: PeerTimers) {
    this.machine = machine;
    this.command = command;
    this.#timers = timers;
  }

  /** Starts `call` synchronously, which preserves the call order. */
  async measure<T>(call: () => Promise<T>): Promise<T> {
    const beganAt = this.#timers.now();
    try {
      return await call();
    } catch (error) {
      const code = error instanceof OracleError ? error.code : "other";
      this.failures[code] = (this.failures[code] ?? 0) + 1;
      throw error;
    } finally {
      this.durations.observe((this.#timers.now() - beganAt) / 1_000);
    }
  }
}
