/** Failures of the `tsoracle` command, and of the procedures that it runs for an operator. */

/** The exit codes of all commands: scripts branch on them. */
export const EXIT = {
  done: 0,
  /** Any other failure: a server that cannot continue, a damaged directory. */
  failed: 1,
  /** The command line, the environment, the configuration file or an argument is wrong. */
  usage: 2,
  /** The request did not take effect and never will: it is safe to try again. */
  notApplied: 3,
  /** The request may have taken effect, or may still: a block of a sequence may be used up. */
  unknown: 4,
} as const;

export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

/** Ends the command: the message goes to stderr. */
export class ExitError extends Error {
  override readonly name = "ExitError";
  readonly exitCode: ExitCode;

  constructor(exitCode: ExitCode, message: string) {
    super(message);
    this.exitCode = exitCode;
  }
}

export function usageError(message: string): ExitError {
  return new ExitError(EXIT.usage, message);
}
