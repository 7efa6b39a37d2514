import { OracleError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import { DAY_MS, isoTime } from "../../format.ts";
import type { Refusal } from "../../oracle/rules/refusal.ts";
import { PHYSICAL_MS_MAX } from "../../oracle/rules/timestamp.ts";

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
