/** Sends a revert or a correction to the first endpoint that can run it. */

import type { AdminMessages } from "../../client/connection/transport.ts";
import { ERROR_OUTCOMES, type ErrorCode, OracleError } from "../../lib/base/errors.ts";
import { EXIT, type ExitCode, ExitError } from "../../lib/base/exit-codes.ts";
import type { RevertFailure } from "../../lib/gen/tsoracle/node/v1/node.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import { exitCodeOfStatus } from "../io/exit-codes.ts";
import { type ConnectionFlags, errorOfCall, readCredentials } from "../remote/connection.ts";
import { orderEndpoints } from "../remote/endpoint-order.ts";
import { callNode, describeFailure, fetchStatus } from "../remote/leader-calls.ts";

/** A node must answer within this time before it is sent the repair, in ms. */
const PROBE_MS = 5_000;
/** The node reports how far it has come at its deadline, so the command waits this much longer. */
const GRACE_MS = 5_000;

/** The codes of a revert whose archive lacks the change, cannot be read, or is damaged. */
const ARCHIVE_CODES = ["TSO_INVALID_ARGUMENT", "TSO_STORAGE", "TSO_WRONG_FORMAT"];

const MESSAGES = {
  revert: {
    notOffered: "is not an application's node with the option archive",
    unknown: "The revert may have taken effect, wholly or in part. Repeat it to finish it",
    failed: "nothing was reverted",
  },
  correct: {
    notOffered:
      "is not an application's node with allowRemoteCorrections (--allow-remote-corrections)",
    unknown: "The correction may have taken effect. Read the rows before you repeat it",
    failed: "nothing was corrected",
  },
};

/** Tries the next endpoint only if this one has certainly written nothing. */
export async function sendRepair<Method extends keyof typeof MESSAGES>(
  method: Method,
  request: AdminMessages[Method]["request"],
  flags: ConnectionFlags,
): Promise<NonNullable<AdminMessages[Method]["response"]["result"]>> {
  const messages = MESSAGES[method];
  const credentials = await readCredentials(flags);
  const timeoutMs = flags.timeout + GRACE_MS;
  const problems: string[] = [];
  let exitCode: ExitCode = EXIT.notApplied;
  for (const endpoint of await orderEndpoints(credentials, flags.timeout)) {
    const probe = await fetchStatus(endpoint, credentials, Math.min(flags.timeout, PROBE_MS));
    if (probe.type === "unreachable") {
      problems.push(`${endpoint}: ${probe.problem}`);
      continue;
    }
    const reply = await callNode({ endpoint, credentials, timeoutMs }, method, request);
    if (reply.type === "answer") {
      const { result, failure } = reply.value;
      if (result !== undefined) return result;
      if (failure === undefined) {
        problems.push(`${endpoint} ${messages.notOffered}`);
        continue;
      }
      const error = createRepairError(failure, [endpoint]);
      if (method !== "revert" || !mayDependOnArchive(failure)) throw error;
      problems.push(error.message);
      exitCode = error.exitCode;
    } else if (reply.type === "status" && reply.code === Status.UNIMPLEMENTED) {
      problems.push(`${endpoint} runs a release of tsoracle that cannot ${method}`);
    } else {
      const problem = `${endpoint}: ${describeFailure(reply, timeoutMs)}`;
      const mayHaveRun =
        reply.type === "status" ? exitCodeOfStatus(reply.code, true) === EXIT.unknown : reply.sent;
      if (mayHaveRun && !request.dryRun) {
        throw new ExitError(EXIT.unknown, `${problem}. ${messages.unknown}`);
      }
      problems.push(problem);
    }
  }
  throw new ExitError(exitCode, `${messages.failed}: ${problems.join("; ")}`);
}

export function createRepairError(
  { code, detail }: RevertFailure,
  endpoints: readonly string[],
): ExitError {
  const error = new OracleError(isErrorCode(code) ? code : "TSO_OUTCOME_UNKNOWN", detail);
  return errorOfCall(error, endpoints);
}

function mayDependOnArchive({ code, refusal }: RevertFailure): boolean {
  return ARCHIVE_CODES.includes(code) || refusal === "history";
}

function isErrorCode(code: string): code is ErrorCode {
  return Object.hasOwn(ERROR_OUTCOMES, code);
}
