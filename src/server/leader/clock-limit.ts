/** Detects clock readings far beyond the durable high water, and builds the resulting errors. */

import { OracleError } from "../../lib/base/errors.ts";
import { invariant } from "../../lib/base/invariant.ts";
import type { Logger } from "../../lib/base/logger.ts";
import { DAY_MS, isoTime } from "../../lib/platform/format.ts";
import type { Refusal } from "../../oracle/rules/refusal.ts";
import { PHYSICAL_MS_MAX } from "../../oracle/rules/timestamp.ts";

export class ClockLimit {
  readonly #maxClockJumpMs: number;
  readonly #logger: Logger;
  /** The high water at the last warning, so that concurrent requests log only one warning. */
  #warnedAt: number | undefined;

  constructor({ maxClockJumpMs, logger }: { maxClockJumpMs: number; logger: Logger }) {
    this.#maxClockJumpMs = maxClockJumpMs;
    this.#logger = logger;
  }

  /**
   * Returns a refusal if a reading is too far ahead, because using it would permanently skip all
   * timestamps up to it. Logs a warning if the reading is acceptable but more than a day ahead. A
   * high water of 0 gives nothing to compare with, so every reading is accepted.
   */
  refusal(
    now: number,
    highWater: number,
    maxClockJumpMs = this.#maxClockJumpMs,
  ): Refusal | undefined {
    if (highWater === 0) return undefined;
    if (now > highWater + maxClockJumpMs) {
      return { reason: "clock-too-far", now, highWater, maxClockJumpMs };
    }
    if (now <= highWater + DAY_MS || this.#warnedAt === highWater) return undefined;
    this.#warnedAt = highWater;
    this.#logger.warn(
      { event: "clock-jump", now, highWater },
      `the clock reads ${isoTime(now)}, ${Math.floor((now - highWater) / DAY_MS)} days after the ` +
        `last reserved timestamp, ${isoTime(highWater)}. This is expected after long downtime. ` +
        "If the clock is wrong, correct it; timestamps will run ahead until real time catches up",
    );
    return undefined;
  }
}

/**
 * Returns the error that stops the server when a take-over or a clock reading is refused for a
 * reason that retrying cannot fix.
 */
export function createFatalError(refusal: Refusal): OracleError {
  switch (refusal.reason) {
    case "limits-differ":
      return new OracleError(
        "TSO_STORAGE",
        `the driver refused ${refusal.name} ${refusal.asked}, although it reported ` +
          "that value as the stored limit",
      );
    case "clock-too-far":
      return new OracleError(
        "TSO_LIMIT_REACHED",
        `the clock reads ${isoTime(refusal.now)}, more than ${formatSpan(refusal.maxClockJumpMs)} ` +
          `beyond the latest recorded time ${isoTime(refusal.highWater)}: ` +
          "using it would permanently skip all timestamps in between. " +
          "Correct the clock, or accept it once with --accept-clock-jump (acceptClockJump)",
      );
    case "out-of-range":
      return new OracleError(
        "TSO_LIMIT_REACHED",
        `physical ms ${refusal.value} exceeds the 46-bit timestamp field ` +
          `(at most ${PHYSICAL_MS_MAX}): check the clock`,
      );
    default:
      invariant(
        false,
        "a take-over is refused only because of its limits, its clock or its range",
        {
          refusal: refusal.reason,
        },
      );
  }
}

function formatSpan(ms: number): string {
  return ms >= DAY_MS && ms % DAY_MS === 0 ? `${ms / DAY_MS} days` : `${ms} ms`;
}
