/** Parses `--log`, which is a level or a filter in the syntax of Rust's `tracing` library. */
import { InvalidArgumentError } from "commander";
import { hideInValue } from "../../lib/base/secrets.ts";

export type LogLevel = "debug" | "info" | "warn" | "error" | "silent";

const LEVELS: ReadonlyMap<string, LogLevel> = new Map([
  ["trace", "debug"], // Nothing is logged below debug.
  ["debug", "debug"],
  ["info", "info"],
  ["warn", "warn"],
  ["error", "error"],
  ["off", "silent"],
  ["silent", "silent"],
]);

export interface LogFilter {
  readonly level: LogLevel;
  /** The directives that have no effect, because they target modules of another program. */
  readonly ignored: readonly string[];
}

/**
 * Parses a level, optionally with per-target directives: `info,tsoracle_server=debug`. Only the
 * target `tsoracle`, as in `tsoracle=debug`, has an effect.
 */
export function parseLogFilter(text: string): LogFilter {
  let general: LogLevel | undefined;
  let own: LogLevel | undefined;
  const ignored: string[] = [];
  for (const part of hideInValue(text)
    .split(",")
    .map((each) => each.trim())) {
    const [, target, name = ""] = /^(?:(.*)=)?(.*)$/s.exec(part) ?? [];
    const level = LEVELS.get(name.toLowerCase());
    if (target === undefined && level === undefined) {
      throw new InvalidArgumentError(
        `"${part}" is not a log level: use trace, debug, info, warn, error or off.`,
      );
    }
    if (target === undefined) general = level;
    else if (target === "tsoracle" && level !== undefined) own = level;
    else ignored.push(part);
  }
  return { level: own ?? general ?? "info", ignored };
}
