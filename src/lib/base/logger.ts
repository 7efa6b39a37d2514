/**
 * Receives the library's log messages. The library never prints them itself. As in pino, `fields`
 * is the first argument.
 */
export interface Logger {
  debug(fields: LogFields, message: string): void;
  info(fields: LogFields, message: string): void;
  warn(fields: LogFields, message: string): void;
  error(fields: LogFields, message: string): void;
}

/**
 * The structured fields of a log message. `event` identifies messages that are worth monitoring.
 */
export type LogFields = Readonly<Record<string, unknown>>;

const ignore = (): void => undefined;

/** The default logger, which discards all messages. */
export const silentLogger: Logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
