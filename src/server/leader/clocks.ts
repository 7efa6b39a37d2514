/**
 * The two clocks of a leader. Timestamps follow the wall clock, which may jump. Leases, claims and
 * sessions follow the clock on record, which a leadership moves by monotonic time alone. So
 * whatever the wall clocks read, none ends early, and one lasts longer only by time in which nobody
 * led.
 */
import type { OracleView } from "../../oracle/driver.ts";

export interface ClockReading {
  /** ms since 1970. */
  readonly wallMs: number;
  /** ms since any moment; it never goes back. */
  readonly monotonicMs: number;
}

type ClockOnRecord = Pick<OracleView, "clock" | "leaseCount" | "claims">;

/** Whether something on record ends by this clock. */
function isClockUsed({ leaseCount, claims }: ClockOnRecord): boolean {
  const forgets = (claims?.settings?.retentionMs ?? 0) > 0 && (claims?.count ?? 0) > 0;
  return leaseCount > 0 || forgets || (claims?.sessionCount ?? 0) > 0;
}

/**
 * The clock that a take-over carries. The wall clock could end leases early, so it is taken only
 * where none is on record.
 */
export function clockOfTakeOver(recorded: ClockOnRecord, wallMs: number): number {
  return isClockUsed(recorded) ? recorded.clock : wallMs;
}

/** The clock that the commands of one leadership carry after its take-over. */
export class LeaseClock {
  #start: { readonly clockMs: number; readonly monotonicMs: number };
  readonly #record: () => ClockOnRecord;
  readonly #monotonic: () => number;

  /**
   * @param record what is on record, which is read now and later; now the take-over's
   * @param asked the clocks before the take-over was submitted
   * @param monotonic the monotonic clock, which is read now and later
   */
  constructor(record: () => ClockOnRecord, asked: ClockReading, monotonic: () => number) {
    this.#record = record;
    this.#monotonic = monotonic;
    const recorded = record();
    // An earlier leader may have recorded its clock until the take-over was applied. Only without
    // leases is there nothing that could end early.
    this.#start = isClockUsed(recorded)
      ? this.#startAt(recorded.clock)
      : { clockMs: Math.max(recorded.clock, asked.wallMs), monotonicMs: asked.monotonicMs };
  }

  /** In whole ms since 1970, rounded down: a lease never ends before the time that was told. */
  now(): number {
    const { clock } = this.#record();
    // Only a fault puts another clock on record than this one. Leases then last until this one has
    // caught up, so it goes on from there.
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
   * How far this clock is behind a reading of the wall clock, ms; negative where it is ahead. Both
   * are rounded down, so a difference of 1 is none.
   */
  behind(wallMs: number): number {
    const behindMs = wallMs - this.now();
    return behindMs === 1 ? 0 : behindMs;
  }
}
