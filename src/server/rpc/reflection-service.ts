/**
 * `grpc.reflection.v1` and `v1alpha`, from which clients such as grpcurl discover a port's methods.
 * The descriptors are generated from `proto/`.
 */

import { PROTO_FILES, type ProtoFile } from "../../lib/gen/descriptors.ts";
import {
  ServerReflectionRequest,
  ServerReflectionResponse,
} from "../../lib/gen/grpc/reflection/v1/reflection.ts";
import type {
  ServerStream,
  ServerStreamEvents,
  StreamMethod,
} from "../../lib/grpc/core/service.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import { strictly } from "./request.ts";
import { encode } from "./unary.ts";

/** Maximum size of a request, in bytes. The response echoes the request. */
const REQUEST_MAX = 1_024;
/** Maximum number of responses that the client has not read. */
const UNREAD_MAX = 16;
/**
 * The field number of `file_containing_extension`. It is the request's only nested message, whose
 * fields `strictly` must check too.
 */
const FILE_CONTAINING_EXTENSION = 5;

const readRequest = strictly(ServerReflectionRequest, {
  nestedField: FILE_CONTAINING_EXTENSION,
  stringsName: "name",
});

export const reflectionRequests = { ServerReflectionInfo: readRequest };

/**
 * A server has up to two gRPC ports: `listen` for clients and `--admin-listen` for admin tools. The
 * first has another service if an application exposes anything.
 */
type DescribedPort = "clients" | "application" | "administrators";

const PACKAGES: Readonly<Record<DescribedPort, RegExp>> = {
  clients: /^(grpc|tsoracle\/(v1|node))\//,
  application: /^(grpc|tsoracle\/(v1|node|app))\//,
  administrators: /^(grpc\/reflection|tsoracle\/admin)\//,
};

/** The reflection methods and their open calls. */
export class Reflection {
  readonly methods: readonly StreamMethod[];
  readonly #calls = new Set<ReflectionCall>();
  #isClosed = false;

  constructor(port: DescribedPort = "clients") {
    const answers = new ReflectionAnswers(
      PROTO_FILES.filter(({ name }) => PACKAGES[port].test(name)),
    );
    this.methods = ["v1", "v1alpha"].map((version) => ({
      path: `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`,
      open: (stream) => {
        const call = new ReflectionCall(stream, answers, this.#calls);
        if (this.#isClosed) call.close();
        return call;
      },
    }));
  }

  /** Ends all calls, which clients could otherwise keep open indefinitely. */
  close(): void {
    this.#isClosed = true;
    for (const call of this.#calls) call.close();
  }
}

class ReflectionCall implements ServerStreamEvents {
  readonly #stream: ServerStream;
  readonly #answers: ReflectionAnswers;
  /** All open calls. */
  readonly #calls: Set<ReflectionCall>;
  #unread = 0;

  constructor(stream: ServerStream, answers: ReflectionAnswers, calls: Set<ReflectionCall>) {
    this.#stream = stream;
    this.#answers = answers;
    this.#calls = calls;
    calls.add(this);
  }

  close(): void {
    this.#end(Status.UNAVAILABLE, "the server is shutting down");
  }

  onMessage(message: Uint8Array): void {
    if (message.length > REQUEST_MAX) {
      return this.#end(
        Status.INVALID_ARGUMENT,
        `a request of ${message.length} bytes; the maximum is ${REQUEST_MAX}`,
      );
    }
    const received = readRequest(message);
    if (received.type === "malformed") return this.#end(Status.INVALID_ARGUMENT, received.reason);
    if (this.#unread >= UNREAD_MAX) {
      return this.#end(
        Status.RESOURCE_EXHAUSTED,
        `${UNREAD_MAX} answers are unread: read them before you ask for more`,
      );
    }
    const { request } = received;
    // The message is sent in two parts, because the second is the same for all clients.
    const head = encode(ServerReflectionResponse, {
      validHost: request.host,
      originalRequest: request,
    });
    if (!this.#stream.send(head, this.#answers.to(request))) this.#unread += 1;
  }

  onSent(): void {
    this.#unread = 0;
  }

  onHalfClosed(): void {
    this.#end(Status.OK, "");
  }

  onLost(): void {
    this.#calls.delete(this);
  }

  #end(code: Status, details: string): void {
    this.#calls.delete(this);
    this.#stream.end(code, details);
  }
}

type Answer = Partial<Omit<ServerReflectionResponse, "validHost" | "originalRequest">>;

class ReflectionAnswers {
  /** Encoded responses by file name. */
  readonly #files = new Map<string, Uint8Array>();
  readonly #symbols = new Map<string, Uint8Array>();
  readonly #services: Uint8Array;

  constructor(files: readonly ProtoFile[]) {
    for (const { name, symbols, descriptor } of files) {
      const answer = encodeAnswer({
        fileDescriptorResponse: { fileDescriptorProto: [Buffer.from(descriptor, "base64")] },
      });
      this.#files.set(name, answer);
      for (const symbol of symbols) this.#symbols.set(symbol, answer);
    }
    const service = files.flatMap(({ services }) => services.map((name) => ({ name })));
    this.#services = encodeAnswer({ listServicesResponse: { service } });
  }

  to(request: ServerReflectionRequest): Uint8Array {
    const {
      fileByFilename: file,
      fileContainingSymbol: symbol,
      fileContainingExtension: extension,
      allExtensionNumbersOfType: type,
    } = request;
    if (request.listServices !== undefined) return this.#services;
    if (file !== undefined) return this.#files.get(file) ?? notFound("file", file);
    if (symbol !== undefined) return this.#symbols.get(symbol) ?? notFound("symbol", symbol);
    if (extension !== undefined) {
      return notFound("extension", `${extension.extensionNumber} of ${extension.containingType}`);
    }
    if (type === undefined) {
      return errorAnswer(Status.INVALID_ARGUMENT, "the request asks for nothing that is known");
    }
    return this.#symbols.has(type)
      ? encodeAnswer({ allExtensionNumbersResponse: { baseTypeName: type, extensionNumber: [] } })
      : notFound("type", type);
  }
}

function notFound(what: string, name: string): Uint8Array {
  return errorAnswer(Status.NOT_FOUND, `unknown ${what}: ${name}`);
}

function errorAnswer(errorCode: Status, errorMessage: string): Uint8Array {
  return encodeAnswer({ errorResponse: { errorCode, errorMessage } });
}

function encodeAnswer(answer: Answer): Uint8Array {
  return encode(ServerReflectionResponse, {
    validHost: "",
    originalRequest: undefined,
    ...answer,
  });
}
