/** Builds a unary method from a decoder, an encoder and a handler. */
import { BinaryWriter } from "@bufbuild/protobuf/wire";
import type { UnaryMethod } from "../../grpc/core/service.ts";
import { Status } from "../../grpc/core/status.ts";
import type { Serving } from "../requests/serving.ts";
import { type Answer, invalid } from "../shared/answer.ts";
import type { ReadRequest } from "./request.ts";

interface Encoder<T> {
  encode(message: T, writer: BinaryWriter): BinaryWriter;
}

export interface UnaryOptions<Request, Response> {
  readonly path: string;
  readonly request: ReadRequest<Request>;
  readonly response: Encoder<Response>;
  readonly answer: (request: Request) => Promise<Answer<Response>>;
}

/**
 * Every request is counted, including refused ones. A request that cannot be decoded is an invalid
 * argument, not a server failure.
 */
export function unary<Request, Response>(
  serving: Serving,
  { path, request, response, answer }: UnaryOptions<Request, Response>,
): UnaryMethod {
  const meter = serving.measures.meterOf(path);
  return {
    path,
    handle: (bytes, call) => {
      serving.counters.requests += 1;
      const received = request(bytes);
      if (received.type === "malformed") return meter.fail(call, invalid(received.reason));
      meter.requests += 1;
      answer(received.request)
        .then((answered) => {
          if (answered.ok) meter.reply(call, encode(response, answered.value), answered.trailers);
          else meter.fail(call, answered.failure);
        })
        // Only a bug leads here. The client receives an internal error, and the details are logged.
        .catch((error: unknown) =>
          meter.fail(call, { code: Status.INTERNAL, details: serving.reportBug(error) }),
        );
    },
  };
}

interface ImmediateOptions<Request, Response>
  extends Omit<UnaryOptions<Request, Response>, "answer"> {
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
