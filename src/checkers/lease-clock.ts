/**
 * Checks how long leases last, from the clock that a log's leaders put on record. A lease that was
 * granted when this clock read C ends when it reads C + ttl. So this finds every lease, whatever
 * its ttl, that ends early, or that lasts longer than its ttl and the time without a leader.
 */

/** The clock on record after a command, in the order of the log. */
export interface LeaseClockReading {
  /** The leadership that issued the command. */
  readonly epoch: bigint;
  /** When it was issued, ms of one clock that runs evenly and never jumps. */
  readonly issuedAtMs: number;
  readonly clockMs: number;
  /** What the command carries. A take-over carries a clock, and begins a leadership. */
  readonly carries: "take-over" | "clock" | "no clock";
  /** Whether leases were on record before the command. */
  readonly hadLeases: boolean;
}

export interface LeaseClockRules {
  /**
   * How far the clock on record may fall behind while a leader works, ms: a lease may last this
   * much longer for each change of leader.
   * @defaultValue 5000
   */
  readonly slackMs?: number | undefined;
}

export type LeaseClockViolation<R> = {
  /**
   * "early": a lease that was granted by `earlier` has ended by `later`, `byMs` before its ttl had
   * passed. "late": the clock has fallen behind since `earlier`, although a leader was at work.
   */
  readonly type: "early" | "late";
  readonly earlier: R;
  readonly later: R;
  readonly byMs: number;
};

/** Readings are whole ms. */
const ROUNDING_MS = 1;

export function checkLeaseClock<R extends LeaseClockReading>(
  readings: readonly R[],
  { slackMs = 5_000 }: LeaseClockRules = {},
): readonly LeaseClockViolation<R>[] {
  const found: LeaseClockViolation<R>[] = [];
  /** The reading with the highest lag since leases have been on record without a break. */
  let slowest: R | undefined;
  /** The first reading of this leadership after its take-over. */
  let first: R | undefined;
  for (const reading of readings) {
    const lag = lagOf(reading);
    if (!reading.hadLeases) slowest = undefined; // nothing can end early
    if (reading.carries !== "no clock") {
      const byMs = slowest === undefined ? 0 : lagOf(slowest) - lag;
      if (slowest !== undefined && byMs > ROUNDING_MS)
        found.push({ type: "early", earlier: slowest, later: reading, byMs });
      if (slowest === undefined || byMs < 0) slowest = reading;
    }
    if (first?.epoch !== reading.epoch) first = undefined;
    if (reading.carries === "clock") first ??= reading;
    // without leases the clock need not be recorded
    if (first === undefined || (reading.carries === "no clock" && !reading.hadLeases)) continue;
    const byMs = lag - lagOf(first);
    if (byMs > (reading.carries === "clock" ? ROUNDING_MS : slackMs))
      found.push({ type: "late", earlier: first, later: reading, byMs });
  }
  return found;
}

/** How far the clock on record is behind real time, up to a constant. */
function lagOf({ issuedAtMs, clockMs }: LeaseClockReading): number {
  return issuedAtMs - clockMs;
}
