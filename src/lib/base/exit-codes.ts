/** Failures of the `tsoracle` command and of the operational procedures that it runs. */

/** The exit codes of all commands. Scripts depend on these values. */
export const EXIT = {
  done: 0,
  /** Any other failure, such as a server that cannot continue or a damaged directory. */
  failed: 1,
  /** The command line, the environment, the configuration file or an argument is invalid. */
  usage: 2,
  /** The request did not take effect and never will, so it is safe to retry. */
  notApplied: 3,
  /** The request may have taken effect or may still do so. A sequence block may be consumed. */
  unknown: 4,
} as const;

export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

/** Terminates the command. The message is written to stderr. */
export class ExitError extends Error {
  override readonly name = "ExitError";
  readonly exitCode: ExitCode;
  /** The lines of the message. A line break within one is part of a value, and is escaped. */
  readonly lines: readonly string[];

  constructor(exitCode: ExitCode, message: string | readonly string[]) {
    const lines = typeof message === "string" ? [message] : message;
    super(lines.join("\n"));
    this.lines = lines;
    this.exitCode = exitCode;
  }
}

export function usageError(message: string | readonly string[]): ExitError {
  return new ExitError(EXIT.usage, message);
}
