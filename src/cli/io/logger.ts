import { pino } from "pino";
import type { LogFields, Logger } from "../../lib/base/logger.ts";
import type { LogLevel } from "./log-filter.ts";
import { logWriter } from "./standard-streams.ts";

/**
 * Creates a logger that writes one JSON object per line to stderr without blocking. 64-bit numbers
 * are strings, as in all JSON output of the command. For `ignored`, see `LogFilter`.
 */
export function createLogger(level: LogLevel, ignored: readonly string[] = []): Logger {
  const logger: Logger = pino(
    {
      level,
      base: null,
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }), log: stringifyBigints },
    },
    logWriter(),
  );
  if (ignored.length > 0) {
    logger.warn(
      { event: "log-filter", ignored, level },
      "some --log directives are ignored: a single level applies to the entire server",
    );
  }
  return logger;
}

function stringifyBigints(fields: object): Record<string, unknown> {
  const converted: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(fields as LogFields)) {
    if (typeof value === "bigint") converted[name] = String(value);
    else converted[name] = isPlain(value) ? stringifyBigints(value) : value;
  }
  return converted;
}

function isPlain(value: unknown): value is object {
  return (
    typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype
  );
}
