/** The methods of `tsoracle.app.v1` that an application adds to its ports. */
import { crc32 } from "node:zlib";
import { toFailureTrailers } from "../../client/connection/call-failure.ts";
import type { CallLimits } from "../../client/limits.ts";
import { type ErrorCode, OracleError } from "../../lib/base/errors.ts";
import {
  CallInSessionRequest,
  CallInSessionResponse,
  CallRequest,
  CloseCallSessionRequest,
  CloseCallSessionResponse,
  OpenCallSessionRequest,
  OpenCallSessionResponse,
  type Outcome,
  QueryRequest,
  QueryResponse,
} from "../../lib/gen/tsoracle/app/v1/app.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import { encodeValue } from "../../machine/encoding/values.ts";
import { NotReady } from "../../machine/tables/indexes.ts";
import { ANY_CALL, type RuledUnaryMethod } from "../../server/access/method-rules.ts";
import type { Serving } from "../../server/requests/serving.ts";
import type { ApplicationService } from "../../server/rpc/application-service.ts";
import { strictly } from "../../server/rpc/request.ts";
import { type Admitted, unary } from "../../server/rpc/unary.ts";
import { type Answer, failed, ok } from "../../server/shared/answer.ts";
import type { ExposedNames } from "./expose.ts";
import type { Exposed } from "./exposed.ts";
import { createCallMethod } from "./json-call.ts";
import { decodeInput, toFailedOutcome, toReturnedOutcome } from "./outcomes.ts";
import type { SessionCalls } from "./session-calls.ts";

/** A running application, as the service uses it. */
export interface CallableApplication {
  readonly exposed: Exposed;
  readonly sessionCalls: SessionCalls;
}

const SERVICE = "/tsoracle.app.v1.ApplicationService";
const WAIT_MS_MAX = 300_000;
/** The time limit of a call without a session, in ms. */
const DEADLINE_MS = { usual: 10_000, max: 60_000 };

export const applicationRequests = {
  Call: strictly(CallRequest, { stringsName: "name or input" }),
  Query: strictly(QueryRequest, { stringsName: "name" }),
  OpenCallSession: strictly(OpenCallSessionRequest, { stringsName: "name" }),
  CallInSession: strictly(CallInSessionRequest, { nestedField: 3, stringsName: "name" }),
  CloseCallSession: strictly(CloseCallSessionRequest, { stringsName: "name" }),
};

/** The errors that are about this node, and not about the request. */
const TRANSIENT: readonly ErrorCode[] = [
  "TSO_NO_LEADER",
  "TSO_DEADLINE",
  "TSO_OUTCOME_UNKNOWN",
  "TSO_CLOSED",
];

/** @param findApplication returns undefined while the node is starting */
export function createApplicationService(
  exposed: ExposedNames,
  findApplication: () => CallableApplication | undefined,
): ApplicationService {
  const call: ApplicationService["call"] = async (request, admitted) => {
    const { deadlineMs = DEADLINE_MS.usual } = request;
    if (deadlineMs > DEADLINE_MS.max) {
      throw new OracleError(
        "TSO_INVALID_ARGUMENT",
        `the deadline is ${deadlineMs} ms, but the limit is ${DEADLINE_MS.max}`,
      );
    }
    const application = findApplication();
    if (application === undefined) throw new OracleError("TSO_NO_LEADER", "the node is starting");
    return application.exposed.call(request, admitted, { deadlineMs, signal: undefined });
  };
  return {
    exposed,
    call,
    createMethods: (serving) => [
      createCallMethod(
        serving,
        { path: `${SERVICE}/Call`, request: applicationRequests.Call },
        call,
      ),
      ...applicationMethods(serving, findApplication),
    ],
  };
}

/** Returns the methods that `connect` uses. */
export function applicationMethods(
  serving: Serving,
  findApplication: () => CallableApplication | undefined,
): readonly RuledUnaryMethod[] {
  const answerWith =
    <Request extends { readonly waitMs: number }, Response>(
      run: (
        application: CallableApplication,
        ...args: [Request, Admitted, CallLimits]
      ) => Promise<Response>,
    ) =>
    async (request: Request, admitted: Admitted): Promise<Answer<Response>> => {
      const application = findApplication();
      if (application === undefined) return failed(Status.UNAVAILABLE, "the node is starting");
      const deadlineMs = Math.min(request.waitMs || 1_000, WAIT_MS_MAX);
      try {
        return ok(await run(application, request, admitted, { deadlineMs, signal: undefined }));
      } catch (error) {
        if (!(error instanceof OracleError)) throw error;
        const { failure } = failed(toStatus(error.code), error.detail);
        const trailers = toFailureTrailers({ code: error.code, refusal: undefined });
        return { ok: false, failure: { ...failure, trailers } };
      }
    };
  return [
    unary(serving, {
      path: `${SERVICE}/Query`,
      rule: ANY_CALL,
      request: applicationRequests.Query,
      response: QueryResponse,
      needsLeader: false,
      answer: answerWith(async ({ exposed }, request: QueryRequest, admitted, limits) => {
        const { machine, query, input } = request;
        const hosted = exposed.findMachine(machine, admitted);
        exposed.checkName(hosted, query, admitted, "query");
        const retryKey = `${admitted.user.name} ${query} ${crc32(input)}`;
        const remote = exposed.toClientRequest(admitted.caller, retryKey, limits.deadlineMs);
        const encoded = exposed.query(hosted, query, decodeInput(query, input), admitted, remote);
        return { outcome: await toOutcome(encoded) };
      }),
    }),
    unary(serving, {
      path: `${SERVICE}/OpenCallSession`,
      rule: ANY_CALL,
      request: applicationRequests.OpenCallSession,
      response: OpenCallSessionResponse,
      needsLeader: false,
      answer: answerWith(async (application, request: OpenCallSessionRequest, admitted, limits) => {
        const id = application.sessionCalls.open(request.machine, admitted, limits);
        return { outcome: await toOutcome(id.then((each) => encodeValue("a session", each))) };
      }),
    }),
    unary(serving, {
      path: `${SERVICE}/CallInSession`,
      rule: ANY_CALL,
      request: applicationRequests.CallInSession,
      response: CallInSessionResponse,
      needsLeader: false,
      answer: answerWith(({ sessionCalls }, request: CallInSessionRequest, admitted, limits) =>
        sessionCalls.call(request, admitted, limits),
      ),
    }),
    unary(serving, {
      path: `${SERVICE}/CloseCallSession`,
      rule: ANY_CALL,
      request: applicationRequests.CloseCallSession,
      response: CloseCallSessionResponse,
      needsLeader: false,
      answer: answerWith(
        async (application, request: CloseCallSessionRequest, admitted, limits) => {
          await application.sessionCalls.close(request.machine, request.session, admitted, limits);
          return {};
        },
      ),
    }),
  ];
}

async function toOutcome(encoded: Promise<Uint8Array>): Promise<Outcome> {
  try {
    return toReturnedOutcome(await encoded);
  } catch (error) {
    if (!(error instanceof OracleError) || error instanceof NotReady) throw error;
    if (TRANSIENT.includes(error.code)) throw error;
    return toFailedOutcome(error);
  }
}

function toStatus(code: ErrorCode): Status {
  if (code === "TSO_DENIED") return Status.PERMISSION_DENIED;
  return code === "TSO_INVALID_ARGUMENT" ? Status.INVALID_ARGUMENT : Status.UNAVAILABLE;
}
