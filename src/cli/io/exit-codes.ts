/** Chooses the exit code for an error. */

import { OracleError } from "../../lib/base/errors.ts";
import { EXIT, type ExitCode, ExitError } from "../../lib/base/exit-codes.ts";
import { NoData } from "../../lib/base/first-start.ts";
import { isErrno } from "../../lib/disk/disk.ts";
import { Status } from "../../lib/grpc/core/status.ts";

/** Returns the exit code for any thrown value. */
export function exitCodeOf(error: unknown): ExitCode {
  if (error instanceof ExitError) return error.exitCode;
  if (error instanceof NoData) return EXIT.usage;
  const needsOperator =
    error instanceof OracleError && isUsage(error) && !mayBeTemporary(error.cause);
  return needsOperator ? EXIT.usage : EXIT.failed;
}

/**
 * Whether the failure may be temporary: while a machine boots, its name or address may not be
 * available yet, and an outgoing connection of any program may briefly occupy the server's port.
 * Service managers do not restart a server after `EXIT.usage`.
 */
function mayBeTemporary(cause: unknown): boolean {
  return ["ENOTFOUND", "EAI_AGAIN", "EADDRNOTAVAIL", "EADDRINUSE"].some((code) =>
    isErrno(cause, code),
  );
}

/** Returns the exit code for an error that `OracleClient` threw. */
export function exitCodeOfCall(error: OracleError): ExitCode {
  if (isUsage(error)) return EXIT.usage;
  return error.outcome === "unknown" ? EXIT.unknown : EXIT.notApplied;
}

function isUsage({ code }: OracleError): boolean {
  return code === "TSO_INVALID_OPTION" || code === "TSO_INVALID_ARGUMENT";
}

/** The statuses with which a server rejects a request without applying it. */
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
 * Returns the exit code for a non-OK gRPC status of a call that was made without `OracleClient`.
 * @param changes whether the call changes durable state
 */
export function exitCodeOfStatus(code: number, changes: boolean): ExitCode {
  if (code === Status.INVALID_ARGUMENT) return EXIT.usage;
  return changes && !REFUSALS.has(code) ? EXIT.unknown : EXIT.notApplied;
}
