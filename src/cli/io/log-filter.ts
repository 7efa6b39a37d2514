/** The value of `--log`: a level, or a filter as programs with `tracing` (Rust) have them. */
import { InvalidArgumentError } from "commander";

export type LogLevel = "debug" | "info" | "warn" | "error" | "silent";

const LEVELS: ReadonlyMap<string, LogLevel> = new Map([
  ["trace", "debug"], // nothing is logged below debug
  ["debug", "debug"],
  ["info", "info"],
  ["warn", "warn"],
  ["error", "error"],
  ["off", "silent"],
  ["silent", "silent"],
]);

export interface LogFilter {
  readonly level: LogLevel;
  /** Parts of the filter that have no effect: they are for modules of another program. */
  readonly ignored: readonly string[];
}

/**
 * Reads `info`, or directives for single targets beside it: `info,tsoracle_server=debug`. Only
 * those for the whole program, `tsoracle=debug`, have an effect.
 */
export function parseLogFilter(text: string): LogFilter {
  let general: LogLevel | undefined;
  let own: LogLevel | undefined;
  const ignored: string[] = [];
  for (const part of text.split(",").map((each) => each.trim())) {
    const [, target, name = ""] = /^(?:(.*)=)?(.*)$/s.exec(part) ?? [];
    const level = LEVELS.get(name.toLowerCase());
    if (target === undefined && level === undefined)
      throw new InvalidArgumentError(
        `"${part}" is none of trace, debug, info, warn, error and off.`,
      );
    if (target === undefined) general = level;
    else if (target === "tsoracle" && level !== undefined) own = level;
    else ignored.push(part);
  }
  return { level: own ?? general ?? "info", ignored };
}
