/** Notices steps of the wall clock, so that one setting of it dates the whole range of a base. */
import { CLOCK_STEP_MS } from "../files/bases.ts";

/** Simultaneous readings of the wall clock and the monotonic clock. */
export interface Moment {
  readonly wallMs: number;
  readonly at: number;
}

export class BaseClock {
  /** The last reading that agreed with the base. It is unknown for a base of an earlier run. */
  #agreed: Moment | undefined;
  /** The monotonic time since which the wall clock has disagreed with the base, if it does. */
  steppedAt: number | undefined;

  constructor(taken?: Moment) {
    this.#agreed = taken;
  }

  /** @param throughMs the present end of the base's range */
  observe(now: Moment, throughMs: number): void {
    const { wallMs, at } = this.#agreed ?? now;
    const stepMs = now.wallMs - wallMs - (now.at - at);
    if (Math.abs(stepMs) > CLOCK_STEP_MS || now.wallMs < throughMs - CLOCK_STEP_MS) {
      this.steppedAt ??= now.at;
    } else {
      this.steppedAt = undefined;
      this.#agreed = now;
    }
  }
}
