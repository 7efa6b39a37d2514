/** Counts the calls of one command that this node makes, as their callers experience them. */
import { OracleError } from "../../lib/base/errors.ts";
import { DURATION_BOUNDS_S, Histogram } from "../../lib/base/measures.ts";
import type { CommandReadings } from "../../log-status.ts";

export class CommandMeter implements CommandReadings {
  readonly machine: string;
  readonly command: string;
  readonly durations = new Histogram(DURATION_BOUNDS_S);
  /**
   * The number of failed calls, by error code. The usual codes start at 0, because Prometheus
   * misses the first increase of a series that did not start at 0.
   */
  readonly failures: Record<string, number> = { TSO_COMMAND_FAILED: 0, TSO_COMMAND_REFUSED: 0 };

  constructor(machine: string, command: string) {
    this.machine = machine;
    this.command = command;
  }

  countCall(ms: number): void {
    this.durations.observe(ms / 1_000);
  }

  countFailure(ms: number, error: unknown): void {
    const code = error instanceof OracleError ? error.code : "other";
    this.failures[code] = (this.failures[code] ?? 0) + 1;
    this.countCall(ms);
  }
}
