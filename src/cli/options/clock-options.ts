/** The options for a clock that is far ahead of the stored state, for `serve` and `cluster`. */
import { Option } from "commander";
import { CLOCK_JUMP_MS } from "../../recovery/times.ts";
import { option } from "./config.ts";
import { formatDuration, parseDurationBetween } from "./values.ts";

export interface ClockFlags {
  /** The maximum clock jump, in ms. */
  readonly maxClockJump: number;
  readonly acceptClockJump?: boolean;
}

export function maxClockJump(): Option {
  return option(
    "--max-clock-jump <time>",
    "exit if the clock is more than this far ahead of the last reserved timestamp, from 1s to 36500d; a jump of more than a day is logged as a warning",
  )
    .argParser(parseDurationBetween("1s", "36500d"))
    .default(CLOCK_JUMP_MS, "3650d");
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
