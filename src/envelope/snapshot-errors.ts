/** Adds the channel and the method to the errors of a machine's snapshot methods. */

import { isError, messageOf, OracleError, WrongRelease } from "../lib/base/errors.ts";
import { ExitError } from "../lib/base/exit-codes.ts";
import { InvariantViolation } from "../lib/base/invariant.ts";
import type { Prepared, RestoreSink, StateMachine } from "../log.ts";

/** Returns an error that has the code of `cause`, and names its source. */
export function addContext(channel: string, method: string, cause: unknown): Error {
  // These are not faults of the machine, and already tell the operator what to do.
  if (cause instanceof WrongRelease || cause instanceof ExitError) return cause;
  if (cause instanceof InvariantViolation) {
    return new InvariantViolation(cause.claim, { ...cause.details, channel, method }, { cause });
  }
  const source = `(in the snapshot method ${method}() of channel ${channel})`;
  if (cause instanceof OracleError) {
    return new OracleError(cause.code, `${cause.detail} ${source}`, { cause });
  }
  const error = new Error(`${messageOf(cause)} ${source}`, { cause });
  return isError(cause) && "code" in cause ? Object.assign(error, { code: cause.code }) : error;
}

export function callWithContext<T>(channel: string, method: string, call: () => T): T {
  try {
    return call();
  } catch (error) {
    throw addContext(channel, method, error);
  }
}

/** Stages a machine. The sink's methods are synchronous whenever the machine's are. */
export function stageWithContext(channel: string, machine: StateMachine): RestoreSink {
  const sink = callWithContext(channel, "stage", () => machine.stage());
  const rethrow = (method: string) => (error: unknown) => {
    throw addContext(channel, method, error);
  };
  const wrap = (prepared: Prepared): Prepared => ({
    install: () => callWithContext(channel, "install", () => prepared.install()),
    discard: () => callWithContext(channel, "discard", () => prepared.discard()),
  });
  return {
    write: (chunk) => {
      const written: unknown = callWithContext(channel, "write", () => sink.write(chunk));
      return isThenable(written) ? Promise.resolve(written).catch(rethrow("write")) : undefined;
    },
    finish: () =>
      callWithContext(channel, "finish", () => {
        const finished = sink.finish();
        if ("install" in finished) return wrap(finished);
        return Promise.resolve(finished).then(wrap, rethrow("finish"));
      }),
    discard: () => callWithContext(channel, "discard", () => sink.discard()),
  };
}

function isThenable(value: unknown): value is PromiseLike<void> {
  return typeof value === "object" && value !== null && "then" in value;
}
