import { OracleError } from "../../base/errors.ts";
import { isErrno } from "../../disk/disk.ts";
import { Status } from "../../grpc/core/status.ts";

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
export class CliError extends Error {
  override readonly name = "CliError";
  readonly exitCode: ExitCode;

  constructor(exitCode: ExitCode, message: string) {
    super(message);
    this.exitCode = exitCode;
  }
}

export function usageError(message: string): CliError {
  return new CliError(EXIT.usage, message);
}

/** The exit code for any thrown value. */
export function exitCodeOf(error: unknown): ExitCode {
  if (error instanceof CliError) return error.exitCode;
  const isForPerson = error instanceof OracleError && isUsage(error) && !mayPass(error.cause);
  return isForPerson ? EXIT.usage : EXIT.failed;
}

/**
 * Whether it may be right to try again: a machine that starts may know its name or have its address
 * only later. Service managers do not start a server again after `EXIT.usage`.
 */
function mayPass(cause: unknown): boolean {
  return ["ENOTFOUND", "EAI_AGAIN", "EADDRNOTAVAIL"].some((code) => isErrno(cause, code));
}

/** The exit code for an error that `OracleClient` threw. */
export function exitCodeOfCall(error: OracleError): ExitCode {
  if (isUsage(error)) return EXIT.usage;
  return error.outcome === "unknown" ? EXIT.unknown : EXIT.notApplied;
}

function isUsage({ code }: OracleError): boolean {
  return code === "TSO_INVALID_OPTION" || code === "TSO_INVALID_ARGUMENT";
}

/** Statuses with which a server refuses a request: it has done nothing. */
const REFUSALS: ReadonlySet<number> = new Set([
  Status.FAILED_PRECONDITION,
  Status.NOT_FOUND,
  Status.RESOURCE_EXHAUSTED,
  Status.UNIMPLEMENTED,
  Status.OUT_OF_RANGE,
  Status.UNAUTHENTICATED,
  Status.PERMISSION_DENIED,
]);

/**
 * The exit code for a gRPC status other than OK, of a call that was made without `OracleClient`.
 * `changes`: whether the call changes durable state.
 */
export function exitCodeOfStatus(code: number, changes: boolean): ExitCode {
  if (code === Status.INVALID_ARGUMENT) return EXIT.usage;
  return changes && !REFUSALS.has(code) ? EXIT.unknown : EXIT.notApplied;
}
