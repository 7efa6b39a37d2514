import { pino } from "pino";
import type { LogFields, Logger } from "../../base/logger.ts";
import type { LogLevel } from "./log-filter.ts";
import { logWriter } from "./standard-streams.ts";

/**
 * Writes a JSON object a line to stderr, and never waits for its reader. 64-bit numbers are
 * strings, as in all JSON of this command. `ignored`: see `LogFilter`.
 */
export function createLogger(level: LogLevel, ignored: readonly string[] = []): Logger {
  const logger: Logger = pino(
    {
      level,
      base: null,
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }), log: withBigintsAsText },
    },
    logWriter(),
  );
  if (ignored.length > 0)
    logger.warn(
      { event: "log-filter", ignored, level },
      "parts of --log have no effect: one level is for everything here",
    );
  return logger;
}

function withBigintsAsText(fields: object): Record<string, unknown> {
  const texts: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(fields as LogFields)) {
    texts[name] =
      typeof value === "bigint" ? String(value) : isPlain(value) ? withBigintsAsText(value) : value;
  }
  return texts;
}

function isPlain(value: unknown): value is object {
  return (
    typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype
  );
}
