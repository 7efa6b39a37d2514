/** Dates the current base of an archive by a wall clock that can be set at any time. */
import type { TimeRange } from "../files/bases.ts";

/** Simultaneous readings of the wall clock and the monotonic clock. */
export interface Moment {
  readonly wallMs: number;
  readonly at: number;
}

/** The difference between the two clocks from which the wall clock counts as having been set. */
const CLOCK_STEP_MS = 1_000;
/** The part of a base's lifetime for which its end waits for the correction of a clock. */
const GRACE = 0.1;

export class Dating {
  /** The `fromMs` with which the current base was found or taken, and when that was. */
  #began: Moment = { wallMs: 0, at: 0 };
  #last: Moment | undefined;
  #steppedAt = Number.NEGATIVE_INFINITY;

  begin(moment: Moment): void {
    this.#began = moment;
  }

  observe(now: Moment): void {
    const { wallMs, at } = this.#last ?? now;
    if (Math.abs(now.wallMs - wallMs - (now.at - at)) > CLOCK_STEP_MS) this.#steppedAt = now.at;
    this.#last = now;
  }

  /** Returns the new range of the current base. Both ends follow a wall clock that is corrected. */
  findRange(base: TimeRange, now: Moment): TimeRange {
    const { wallMs, at } = this.#began;
    const measuredMs = Math.max(0, now.wallMs - Math.max(0, Math.floor(now.at - at)));
    // Rounding and drift must not withdraw a start that the status has reported.
    const isSteady = Math.abs(measuredMs - base.fromMs) <= CLOCK_STEP_MS;
    const correctedMs = isSteady ? Math.min(base.fromMs, now.wallMs) : measuredMs;
    const fromMs =
      correctedMs < wallMs - CLOCK_STEP_MS ? correctedMs : Math.min(wallMs, now.wallMs);
    return { fromMs, throughMs: now.wallMs };
  }

  /**
   * Whether the current base is old enough to end. Its dates cannot be corrected afterwards, so it
   * lasts a little longer if the clock has just been set.
   */
  isDue(ageMs: number, lifetimeMs: number, now: Moment): boolean {
    const graceMs = lifetimeMs * GRACE;
    return ageMs > lifetimeMs + (now.at - this.#steppedAt < graceMs ? graceMs : 0);
  }
}
