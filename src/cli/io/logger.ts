import { pino } from "pino";
import type { Logger } from "../../lib/base/logger.ts";
import { hideSecrets } from "../../lib/base/secrets.ts";
import type { LogLevel } from "./log-filter.ts";
import { logWriter } from "./standard-streams.ts";

/**
 * Creates a logger that writes one JSON object per line to stderr without blocking. 64-bit numbers
 * are strings, as in all JSON output of the command, and secrets are hidden. For `ignored`, see
 * `LogFilter`.
 */
export function createLogger(level: LogLevel, ignored: readonly string[] = []): Logger {
  const logger: Logger = pino(
    {
      level,
      base: null,
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }), log: formatFields },
      serializers: { msg: (message) => hideSecrets(String(message)) },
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

function formatFields(fields: object): Record<string, unknown> {
  return Object.fromEntries(
    Object.entries(fields).map(([name, value]) => [name, formatField(value)]),
  );
}

function formatField(value: unknown): unknown {
  if (typeof value === "bigint") return String(value);
  if (typeof value === "string") return hideSecrets(value);
  if (Array.isArray(value)) return value.map(formatField);
  return isPlain(value) ? formatFields(value) : value;
}

function isPlain(value: unknown): value is object {
  return (
    typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype
  );
}
