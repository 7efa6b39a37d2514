/**
 * Checks how long leases last, based on the clock that a log's leaders store. A lease granted when
 * this clock read C expires when it reads C + TTL. The check therefore finds every lease, whatever
 * its TTL, that expires early or outlives its TTL plus the time without a leader.
 */

/** The stored clock after a command. Readings are in log order. */
export interface LeaseClockReading {
  /** The leadership that issued the command. */
  readonly epoch: bigint;
  /** When the command was issued, in milliseconds on one steady clock that never jumps. */
  readonly issuedAtMs: number;
  readonly clockMs: number;
  /** What the command carries. A takeover carries a clock and starts a leadership. */
  readonly carries: "take-over" | "clock" | "no clock";
  /** Whether any leases were stored before the command. */
  readonly hadLeases: boolean;
  /** Whether a wall clock may have been behind the stored clock by now, as after it is set back. */
  readonly isSetBack?: boolean | undefined;
}

export interface LeaseClockRules {
  /**
   * How far the stored clock may fall behind under a working leader, in milliseconds. A lease may
   * last this much longer for each leader change. The guarantee "A lease does not expire early"
   * allows 2500 plus the time without a leader. The readings do not show that time, so the default
   * leaves another 2500 for it. Pass the exact sum if you know it.
   * @defaultValue 5000
   */
  readonly slackMs?: number | undefined;
}

export type LeaseClockViolation<R> = {
  /**
   * "early" means that a lease granted by `earlier` would have expired by `later`, `byMs` before
   * its TTL had passed. "late" means that the clock has fallen behind since `earlier` despite a
   * working leader.
   */
  readonly type: "early" | "late";
  readonly earlier: R;
  readonly later: R;
  readonly byMs: number;
};

/** Readings are rounded to milliseconds. */
const ROUNDING_MS = 1;

export function findLeaseClockViolations<R extends LeaseClockReading>(
  readings: readonly R[],
  { slackMs = 5_000 }: LeaseClockRules = {},
): readonly LeaseClockViolation<R>[] {
  const found: LeaseClockViolation<R>[] = [];
  /** The reading with the highest lag in the current uninterrupted period with stored leases. */
  let slowest: R | undefined;
  /** The first reading of this leadership after its takeover. */
  let first: R | undefined;
  for (const reading of readings) {
    const lag = lagOf(reading);
    if (!reading.hadLeases) slowest = undefined; // nothing can expire early
    if (reading.carries !== "no clock") {
      const byMs = slowest === undefined ? 0 : lagOf(slowest) - lag;
      if (slowest !== undefined && byMs > ROUNDING_MS) {
        found.push({ type: "early", earlier: slowest, later: reading, byMs });
      }
      if (slowest === undefined || byMs < 0) slowest = reading;
    }
    if (first?.epoch !== reading.epoch) first = undefined;
    if (reading.carries === "clock") first ??= reading;
    // Without leases, the clock does not need to be stored.
    if (first === undefined || (reading.carries === "no clock" && !reading.hadLeases)) continue;
    // After a clock is set back, a lease may last a ninth longer, and only a lease can be late.
    if (reading.isSetBack && !reading.hadLeases) first = reading;
    const byMs = lag - lagOf(first);
    const slowedMs = reading.isSetBack ? (reading.issuedAtMs - first.issuedAtMs) / 10 : 0;
    const isExact = reading.carries === "clock" && !reading.isSetBack;
    if (byMs > slowedMs + (isExact ? ROUNDING_MS : slackMs)) {
      found.push({ type: "late", earlier: first, later: reading, byMs });
    }
  }
  return found;
}

/** How far the stored clock is behind real time, up to a constant. */
function lagOf({ issuedAtMs, clockMs }: LeaseClockReading): number {
  return issuedAtMs - clockMs;
}
