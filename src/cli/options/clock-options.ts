/** The options for clocks far ahead of the data. `serve` and `cluster` share them. */
import { Option } from "commander";
import { CLOCK_JUMP_MS } from "../../recovery/times.ts";
import { option } from "./config.ts";
import { formatDuration, parseDurationBetween } from "./values.ts";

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
    .default(CLOCK_JUMP_MS, "3650d");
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
