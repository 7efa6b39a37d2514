/**
 * Lets a backend refuse the start of a node, while it keeps serving running nodes and a recovery.
 * The check is not part of `LogBackend`, because it is only for this package's backends.
 */
import type { OracleError } from "../../lib/base/errors.ts";

/** Returns the reason to refuse a start, until the next snapshot. It must change nothing. */
export type StartCheck = () => Promise<OracleError | undefined>;

/** An enumerable property survives a wrapper such as `{ ...backend, trim }`. */
const START_CHECK = Symbol.for("tsoracle.startCheck");

export function addStartCheck<Backend extends object>(
  backend: Backend,
  check: StartCheck,
): Backend {
  return Object.assign(backend, { [START_CHECK]: check });
}

export function findStartCheck(backend: object): StartCheck | undefined {
  return Reflect.get(backend, START_CHECK);
}
