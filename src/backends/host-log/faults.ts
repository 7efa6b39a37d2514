/** The errors for a backend that breaks its contract, which no retry can fix. */

import { inspect } from "node:util";
import { invalidOption, OracleError } from "../../lib/base/errors.ts";

/** The advice of every error after which only a recovery helps. */
export const RECOVERY_ADVICE =
  "Check the backend's settings. If they are right, run recoverHostLog (docs/operations/own-log-recovery.md)";

/** @throws OracleError TSO_INVALID_OPTION */
export function checkPosition(operation: string, position: number): void {
  if (Number.isSafeInteger(position) && position > 0) return;
  throw invalidOption(
    `the backend's ${operation}() returned the position ${inspect(position).slice(0, 100)}, but it must be a number from 1 to 2^53 - 1`,
  );
}

export function createChangedLogError(evidence: string): OracleError {
  return new OracleError(
    "TSO_STORAGE",
    `${evidence}. The log has lost or reordered entries, or is not the one of the snapshot. This node has stopped, because it could repeat numbers. ${RECOVERY_ADVICE}`,
  );
}
