/** Creates flags whose parser, default and help all come from an option's range. */
import { InvalidArgumentError, type Option } from "commander";
import { DAY_MS, HOUR_MS } from "../../lib/platform/format.ts";
import type { OptionRange } from "../../oracle/server-ranges.ts";
import { option } from "./config.ts";
import { formatDuration, parseDuration, parseWhole } from "./values.ts";

/** @param describe Returns the help, given the bounds as a user writes them. */
export function durationOption(
  flags: string,
  range: OptionRange,
  describe: (from: string, through: string) => string,
): Option {
  const from = formatBound(range.from);
  const through = formatBound(range.through);
  const parse = (text: string): number => {
    const ms = parseDuration(text);
    if ((ms >= range.from && ms <= range.through) || (ms === 0 && range.allowsZero)) return ms;
    const zero = range.allowsZero ? "0s, or " : "";
    throw new InvalidArgumentError(`"${text}" must be ${zero}from ${from} to ${through}.`);
  };
  return option(flags, describe(from, through))
    .argParser(parse)
    .default(range.default, formatBound(range.default));
}

export function countOption(flags: string, range: OptionRange, description: string): Option {
  return option(flags, description)
    .argParser(parseWhole(range.from, range.through))
    .default(range.default);
}

function formatBound(ms: number): string {
  if (ms === 0 || ms % HOUR_MS !== 0) return formatDuration(ms);
  return ms % DAY_MS === 0 ? `${ms / DAY_MS}d` : `${ms / HOUR_MS}h`;
}
