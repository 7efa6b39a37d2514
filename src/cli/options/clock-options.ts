/** The options for a clock that is far ahead of the stored state, for `serve` and `cluster`. */
import { Option } from "commander";
import { SERVER_RANGES } from "../../oracle/server-ranges.ts";
import { durationOption } from "./ranged-options.ts";
import { formatDuration } from "./values.ts";

export interface ClockFlags {
  /** The maximum clock jump, in ms. */
  readonly maxClockJump: number;
  readonly acceptClockJump?: boolean;
}

export function maxClockJump(): Option {
  return durationOption(
    "--max-clock-jump <time>",
    SERVER_RANGES.maxClockJumpMs,
    (from) =>
      `exit if the clock is more than this far ahead of the last reserved timestamp, at least ${from}; a jump of more than a day is logged as a warning`,
  );
}

export function acceptClockJump(): Option {
  return new Option(
    "--accept-clock-jump",
    "accept a clock jump of any size until the server has led once. Warning: timestamps never go back, so check the clock first, and do not leave this option set",
  );
}

/** Returns the arguments that forward these flags to `serve`. */
export function clockArguments({ maxClockJump, acceptClockJump }: ClockFlags): readonly string[] {
  return [
    "--max-clock-jump",
    formatDuration(maxClockJump),
    ...(acceptClockJump === true ? ["--accept-clock-jump"] : []),
  ];
}
