/**
 * A leader uses two clocks. Timestamps follow the wall clock, which may jump. Leases, claims and
 * sessions follow the stored clock, which a leader advances by monotonic time only. Regardless of
 * the wall clocks, they therefore never expire early, and they are extended only by time during
 * which there was no leader.
 */
import type { OracleView } from "../../oracle/driver.ts";

export interface ClockReading {
  /** Milliseconds since the Unix epoch. */
  readonly wallMs: number;
  /** Milliseconds since an arbitrary origin. The value never decreases. */
  readonly monotonicMs: number;
}

type StoredClock = Pick<OracleView, "clock" | "leaseCount" | "claims">;

/** Whether any stored lease, claim or session expires by the stored clock. */
function isClockUsed({ leaseCount, claims }: StoredClock): boolean {
  const forgets = (claims?.settings?.retentionMs ?? 0) > 0 && (claims?.count ?? 0) > 0;
  return leaseCount > 0 || forgets || (claims?.sessionCount ?? 0) > 0;
}

/**
 * Returns the clock value for a take-over command. The wall clock could expire leases early, so it
 * is used only if nothing depends on the stored clock.
 */
export function clockOfTakeOver(recorded: StoredClock, wallMs: number): number {
  return isClockUsed(recorded) ? recorded.clock : wallMs;
}

/** The clock that a leader puts in its commands after its take-over. */
export class LeaseClock {
  #start: { readonly clockMs: number; readonly monotonicMs: number };
  readonly #record: () => StoredClock;
  readonly #monotonic: () => number;

  /**
   * @param record Returns the stored state. It must already reflect the take-over.
   * @param asked The clock readings from before the take-over was submitted.
   * @param monotonic Reads the monotonic clock.
   */
  constructor(record: () => StoredClock, asked: ClockReading, monotonic: () => number) {
    this.#record = record;
    this.#monotonic = monotonic;
    const recorded = record();
    // The previous leader may have advanced the stored clock until the take-over was applied. The
    // wall clock is safe only if nothing could expire early.
    this.#start = isClockUsed(recorded)
      ? this.#startAt(recorded.clock)
      : { clockMs: Math.max(recorded.clock, asked.wallMs), monotonicMs: asked.monotonicMs };
  }

  /**
   * Returns ms since the Unix epoch, rounded down so that no lease ends before its stated expiry.
   */
  now(): number {
    const { clock } = this.#record();
    // The stored clock gets ahead of this one only through a fault. Leases would then last until
    // this clock caught up, so it resumes from the stored value.
    if (clock > this.#read()) this.#start = this.#startAt(clock);
    return this.#read();
  }

  #read(): number {
    return this.#start.clockMs + Math.floor(this.#monotonic() - this.#start.monotonicMs);
  }

  #startAt(clockMs: number): { readonly clockMs: number; readonly monotonicMs: number } {
    return { clockMs, monotonicMs: this.#monotonic() };
  }

  /**
   * Returns how far this clock is behind a wall clock reading, in ms, or a negative value if it is
   * ahead. Both clocks are rounded down, so a difference of 1 counts as 0.
   */
  behind(wallMs: number): number {
    const behindMs = wallMs - this.now();
    return behindMs === 1 ? 0 : behindMs;
  }
}
