/** The method `Call`: one command or query with JSON values, for stock gRPC clients. */

import { toFailureTrailers } from "../../client/connection/call-failure.ts";
import { encodeUtf8 } from "../../lib/base/encoding/bytes.ts";
import { decodeText } from "../../lib/base/encoding/text-file.ts";
import { type ErrorCode, OracleError } from "../../lib/base/errors.ts";
import { type CallRequest, CallResponse } from "../../lib/gen/tsoracle/app/v1/app.ts";
import { ForwardingCall } from "../../lib/grpc/core/forwarding-call.ts";
import type { Field } from "../../lib/grpc/core/service.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import { formatValue } from "../../machine/json/format.ts";
import { parseValue } from "../../machine/json/parse.ts";
import { ANY_CALL, type RuledUnaryMethod } from "../../server/access/method-rules.ts";
import type { Serving } from "../../server/requests/serving.ts";
import type { ApplicationService } from "../../server/rpc/application-service.ts";
import type { ReadRequest } from "../../server/rpc/request.ts";
import { unary } from "../../server/rpc/unary.ts";
import { failed, ok, type Refused } from "../../server/shared/answer.ts";

/**
 * The size limit of a refusal. Clients and proxies allow 8 KiB for all trailers, including the
 * message.
 */
const REFUSAL_BYTES_MAX = 2_048;
const DETAIL_BYTES_MAX = 1_024;

/** The gRPC statuses of errors that had no effect. Any other such error is FAILED_PRECONDITION. */
const STATUSES: Readonly<Partial<Record<ErrorCode, Status>>> = {
  TSO_INVALID_ARGUMENT: Status.INVALID_ARGUMENT,
  TSO_UNAUTHENTICATED: Status.UNAUTHENTICATED,
  TSO_DENIED: Status.PERMISSION_DENIED,
  TSO_CLAIM_DIFFERS: Status.ALREADY_EXISTS,
  TSO_CLAIM_FORGOTTEN: Status.OUT_OF_RANGE,
  TSO_COMMAND_FAILED: Status.INTERNAL,
  TSO_LIMIT_REACHED: Status.RESOURCE_EXHAUSTED,
  TSO_OVERLOADED: Status.RESOURCE_EXHAUSTED,
  TSO_NO_LEADER: Status.UNAVAILABLE,
  TSO_DEADLINE: Status.UNAVAILABLE,
  TSO_CLOSED: Status.UNAVAILABLE,
  TSO_NOT_ACTIVE: Status.UNAVAILABLE,
};

/** The statuses with which `unary` refuses a request before it runs. */
const EARLY_CODES = new Map<Status, ErrorCode>([
  [Status.INVALID_ARGUMENT, "TSO_INVALID_ARGUMENT"],
  [Status.UNAUTHENTICATED, "TSO_UNAUTHENTICATED"],
  [Status.PERMISSION_DENIED, "TSO_DENIED"],
]);

export function createCallMethod(
  serving: Serving,
  { path, request }: { readonly path: string; readonly request: ReadRequest<CallRequest> },
  run: ApplicationService["call"],
): RuledUnaryMethod {
  const method = unary(serving, {
    path,
    rule: ANY_CALL,
    request,
    response: CallResponse,
    needsLeader: false,
    answer: async ({ input: json, deadlineMs, ...call }: CallRequest, admitted) => {
      try {
        const input = json === "" ? undefined : parseInput(json);
        const result = await run({ ...call, input, deadlineMs: deadlineMs || undefined }, admitted);
        return ok({ result: formatValue(result) });
      } catch (error) {
        if (!(error instanceof OracleError)) throw error;
        return toRefused(error);
      }
    },
  });
  return { ...method, handle: (bytes, call) => method.handle(bytes, new CallWithCodes(call)) };
}

/** Gives a code to the failures that `unary` reports itself: early refusals, and bugs. */
class CallWithCodes extends ForwardingCall {
  override fail(status: Status, details: string, trailers?: readonly Field[]): void {
    if (trailers !== undefined) return super.fail(status, details, trailers);
    const code = EARLY_CODES.get(status) ?? "TSO_OUTCOME_UNKNOWN";
    const { failure } = toRefused(new OracleError(code, details));
    super.fail(failure.code, failure.details, failure.trailers);
  }
}

/**
 * Converts an error to a gRPC failure. An unknown outcome becomes UNKNOWN, because retry policies
 * commonly list UNAVAILABLE, INTERNAL or DEADLINE_EXCEEDED.
 */
function toRefused({ code, outcome, detail, refusal }: OracleError): Refused {
  const status = outcome === "unknown" ? Status.UNKNOWN : STATUSES[code];
  // Percent-encoding triples each byte of a message that is not ASCII.
  const message = Buffer.from(detail).toString("utf8", 0, DETAIL_BYTES_MAX);
  const { failure } = failed(status ?? Status.FAILED_PRECONDITION, message);
  const trailers = toFailureTrailers({ code, refusal: refusal && fitRefusal(refusal) });
  return { ok: false, failure: { ...failure, trailers } };
}

function fitRefusal({ code, data }: NonNullable<OracleError["refusal"]>): string | undefined {
  const named = code === undefined ? {} : { code };
  const whole = data === undefined ? named : { ...named, data };
  return [whole, { ...named, truncated: true }, { truncated: true }]
    .map(formatValue)
    .find((json) => Buffer.byteLength(json) <= REFUSAL_BYTES_MAX);
}

/** The input may be the contents of a file, with its byte order mark. */
function parseInput(json: string): unknown {
  const createError = (message: string) => new OracleError("TSO_INVALID_ARGUMENT", message);
  return parseValue("the input", decodeText("the input", encodeUtf8(json), { createError }));
}
