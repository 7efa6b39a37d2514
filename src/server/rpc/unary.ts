/** Builds a unary method from a decoder, an encoder and a function that answers. */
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
 * Every request is counted, also one that is refused. A request that cannot be decoded is an
 * invalid argument, not a failure of the server.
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
        // Only a bug gets here: the client receives an internal error, the log has the details.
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

/** A method that every node answers at once, from memory, whether it serves or not. */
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
 * One writer for all answers: a new one allocates a buffer, which costs more than encoding most
 * answers.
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
