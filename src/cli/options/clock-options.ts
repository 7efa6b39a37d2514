/** The options for clocks far ahead of the data. `serve` and `cluster` share them. */
import { Option } from "commander";
import { option } from "./config.ts";
import { formatDuration, parseDuration, parseDurationBetween } from "./values.ts";

/** Ten years: whatever was off, or asleep, goes on. */
const STANDARD = "3650d";
/** The default of --max-clock-jump. */
export const CLOCK_JUMP_MS: number = parseDuration(STANDARD);

export interface ClockFlags {
  /** ms. */
  readonly maxClockJump: number;
  readonly acceptClockJump?: boolean;
}

export function maxClockJump(): Option {
  return option(
    "--max-clock-jump <time>",
    "refuse to serve if the clock is further than this ahead of the last reserved timestamp; more than a day ahead is logged as a warning",
  )
    .argParser(parseDurationBetween("1s", "36500d"))
    .default(CLOCK_JUMP_MS, STANDARD);
}

export function acceptClockJump(): Option {
  return new Option("--accept-clock-jump", "accept any clock, at this start only");
}

/** The arguments that pass these flags on to `serve`. */
export function clockArguments({ maxClockJump, acceptClockJump }: ClockFlags): readonly string[] {
  return [
    "--max-clock-jump",
    formatDuration(maxClockJump),
    ...(acceptClockJump === true ? ["--accept-clock-jump"] : []),
  ];
}
