/** Builds a unary method from a decoder, an encoder and a handler. */
import { BinaryWriter } from "@bufbuild/protobuf/wire";
import type { Caller, UnaryCall, UnaryMethod } from "../../lib/grpc/core/service.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import type { Rule, RuledUnaryMethod } from "../access/method-rules.ts";
import { User } from "../access/user.ts";
import type { HeldRequest } from "../requests/held-requests.ts";
import type { Serving } from "../requests/serving.ts";
import { type Answer, invalid, type Refused } from "../shared/answer.ts";
import type { MethodMeter } from "../shared/measures.ts";
import type { ReadRequest } from "./request.ts";

interface Encoder<T> {
  encode(message: T, writer: BinaryWriter): BinaryWriter;
}

export interface UnaryOptions<Request, Response> {
  readonly path: string;
  readonly rule: Rule<NoInfer<Request>>;
  readonly request: ReadRequest<Request>;
  readonly response: Encoder<Response>;
  readonly answer: (request: Request, admitted: Admitted) => Promise<Answer<Response>>;
  /** Whether a new leader holds the call during its wait. @defaultValue true */
  readonly needsLeader?: boolean;
}

/** The user of a call that has passed its method's rule, for checks that depend on the state. */
export interface Admitted {
  readonly user: User;
  /** The same object for the calls of one connection. */
  readonly caller: Caller;
  /** Counts and logs that the user may not do `what`. */
  deny(what: string): Refused;
}

/**
 * Every request is counted, including refused ones. A request that cannot be decoded is an invalid
 * argument, not a server failure.
 */
export function unary<Request, Response>(
  serving: Serving,
  { path, rule, request, response, answer, needsLeader = true }: UnaryOptions<Request, Response>,
): RuledUnaryMethod {
  const meter = serving.measures.meterOf(path);
  const respond = (call: UnaryCall, decoded: Request, admitted: Admitted): void => {
    answer(decoded, admitted)
      .then((answered) => {
        if (answered.ok) meter.reply(call, encode(response, answered.value), answered.trailers);
        else meter.fail(call, answered.failure);
      })
      // Only a bug leads here. The client receives an internal error, and the details are logged.
      .catch((error: unknown) =>
        meter.fail(call, { code: Status.INTERNAL, details: serving.reportBug(error) }),
      );
  };
  return {
    path,
    rule: rule.name,
    handle: (bytes, call) => {
      serving.counters.requests += 1;
      const user = serving.access.admit(call, meter.method, rule.name);
      if (!(user instanceof User)) return meter.fail(call, user.failure);
      const received = request(bytes);
      if (received.type === "malformed") return meter.fail(call, invalid(received.reason));
      meter.requests += 1;
      const deny = (what: string): Refused => serving.access.deny(call, meter.method, user, what);
      const forbidden = rule.forbids?.(user, received.request);
      if (forbidden !== undefined) return meter.fail(call, deny(forbidden).failure);
      const run = (): void => respond(call, received.request, { user, caller: call.caller, deny });
      if (needsLeader && serving.held.isHolding) serving.held.add(toHeldRequest(call, meter), run);
      else run();
    },
  };
}

function toHeldRequest(call: UnaryCall, meter: MethodMeter): HeldRequest {
  return {
    get isAwaited() {
      return call.isAwaited;
    },
    failed: (failure) => meter.fail(call, failure),
  };
}

interface ImmediateOptions<Request, Response>
  extends Omit<UnaryOptions<Request, Response>, "answer" | "rule" | "needsLeader"> {
  readonly answer: (request: Request) => Answer<Response>;
}

/** Builds a method that answers synchronously from memory, whether or not the node is serving. */
export function immediate<Request, Response>({
  path,
  request,
  response,
  answer,
}: ImmediateOptions<Request, Response>): UnaryMethod {
  return {
    path,
    handle: (bytes, call) => {
      const received = request(bytes);
      if (received.type === "malformed") return call.fail(Status.INVALID_ARGUMENT, received.reason);
      const answered = answer(received.request);
      if (answered.ok) call.reply(encode(response, answered.value), answered.trailers);
      else call.fail(answered.failure.code, answered.failure.details, answered.failure.trailers);
    },
  };
}

/**
 * All responses share one writer, because allocating a new writer's buffer costs more than encoding
 * most responses.
 */
const writer = new BinaryWriter();

export function encode<T>(encoder: Encoder<T>, message: T): Uint8Array {
  try {
    return encoder.encode(message, writer).finish();
  } catch (error) {
    writer.finish(); // discards the part that was encoded
    throw error;
  }
}
