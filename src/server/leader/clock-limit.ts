/** Checks clock readings far beyond the durable high water, and words the final refusals. */

import { OracleError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import type { Logger } from "../../base/logger.ts";
import { DAY_MS, isoTime } from "../../format.ts";
import type { Refusal } from "../../oracle/rules/refusal.ts";
import { PHYSICAL_MS_MAX } from "../../oracle/rules/timestamp.ts";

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

/**
 * The error that stops the server: a take-over or a clock reading was refused, and no retry can
 * resolve that.
 */
export function finalRefusal(refusal: Refusal): OracleError {
  switch (refusal.reason) {
    case "limits-differ":
      return new OracleError(
        "TSO_STORAGE",
        `the driver refuses ${refusal.name} ${refusal.asked}, although it has said ` +
          "that this is on record",
      );
    case "clock-too-far":
      return new OracleError(
        "TSO_LIMIT_REACHED",
        `the clock reads ${isoTime(refusal.now)}, more than ${spanOf(refusal.maxClockJumpMs)} ` +
          `beyond the latest recorded time ${isoTime(refusal.highWater)}: ` +
          "using it would skip all timestamps between them for good. " +
          "Correct the clock, or accept it once with --accept-clock-jump (acceptClockJump)",
      );
    case "out-of-range":
      return new OracleError(
        "TSO_LIMIT_REACHED",
        `physical ms ${refusal.value} exceeds the 46-bit timestamp field ` +
          `(at most ${PHYSICAL_MS_MAX}): check the clock`,
      );
    default:
      invariant(false, "a take-over is refused for its limits, its clock or its range", {
        refusal: refusal.reason,
      });
  }
}

function spanOf(ms: number): string {
  return ms >= DAY_MS && ms % DAY_MS === 0 ? `${ms / DAY_MS} days` : `${ms} ms`;
}
