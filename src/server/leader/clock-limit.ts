/** Judges wall clock readings that are far beyond the durable high water. */

import type { Logger } from "../../base/logger.ts";
import { DAY_MS, isoTime } from "../../format.ts";
import type { Refusal } from "../../oracle/rules/refusal.ts";

export class ClockLimit {
  readonly #maxClockJumpMs: number;
  readonly #logger: Logger;
  /** The high water of the last warning: requests that arrive together share one. */
  #warnedAt: number | undefined;

  constructor({ maxClockJumpMs, logger }: { maxClockJumpMs: number; logger: Logger }) {
    this.#maxClockJumpMs = maxClockJumpMs;
    this.#logger = logger;
  }

  /**
   * Why a reading must not be used: all timestamps up to it would be skipped for good. Warns where
   * it may be used, but is more than a day ahead. A high water of 0 has nothing to compare with.
   */
  refusal(
    now: number,
    highWater: number,
    maxClockJumpMs = this.#maxClockJumpMs,
  ): Refusal | undefined {
    if (highWater === 0) return undefined;
    if (now > highWater + maxClockJumpMs)
      return { reason: "clock-too-far", now, highWater, maxClockJumpMs };
    if (now <= highWater + DAY_MS || this.#warnedAt === highWater) return undefined;
    this.#warnedAt = highWater;
    this.#logger.warn(
      { event: "clock-jump", now, highWater },
      `the clock reads ${isoTime(now)}, ${Math.floor((now - highWater) / DAY_MS)} days after the ` +
        `last reserved timestamp, ${isoTime(highWater)}. That is right after a long stop. ` +
        "If the clock is wrong, correct it: timestamps run ahead until real time has caught up",
    );
    return undefined;
  }
}
