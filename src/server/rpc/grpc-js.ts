/** Mounts the services on a server of grpc-js. */
import {
  Metadata,
  type Server,
  type ServerUnaryCall,
  type ServiceDefinition,
  type sendUnaryData,
  type UntypedServiceImplementation,
} from "@grpc/grpc-js";
import type { Field, UnaryCall, UnaryMethod } from "../../grpc/core/service.ts";
import type { Status } from "../../grpc/core/status.ts";

/** @throws Error where `server` already has one of the methods. */
export function mountOnGrpcJs(server: Server, methods: readonly UnaryMethod[]): void {
  const definition: Record<string, ServiceDefinition[string]> = {};
  const implementation: UntypedServiceImplementation = {};
  for (const method of methods) {
    definition[method.path] = {
      path: method.path,
      requestStream: false,
      responseStream: false,
      requestSerialize: unchanged,
      requestDeserialize: unchanged,
      responseSerialize: unchanged,
      responseDeserialize: unchanged,
    };
    implementation[method.path] = (
      call: ServerUnaryCall<Buffer, Buffer>,
      send: sendUnaryData<Buffer>,
    ) => method.handle(call.request, new GrpcJsCall(call, send));
  }
  server.addService(definition, implementation);
  allowResets(server);
}

/**
 * Lifts a limit of Node's HTTP/2 server: it ends a connection after about 1,000 cancelled calls,
 * and its GOAWAY names fewer calls than were processed. Clients then repeat processed calls by
 * themselves, and a sequence loses numbers. grpc-js has no option for this limit, so it is set
 * among the options from which grpc-js creates its port. Node 20 ignores it.
 */
function allowResets(server: Server): void {
  const options: unknown = Reflect.get(server, "commonServerOptions");
  if (typeof options === "object" && options !== null)
    Object.assign(options, { streamResetBurst: RESETS_MAX, streamResetRate: RESETS_MAX });
}

/** Cancelled calls allowed at once, and per second: more than any client makes. */
const RESETS_MAX = 1_000_000;

/** The methods encode and decode messages themselves. */
function unchanged(bytes: Buffer): Buffer {
  return bytes;
}

class GrpcJsCall implements UnaryCall {
  readonly #call: ServerUnaryCall<Buffer, Buffer>;
  #send: sendUnaryData<Buffer> | undefined;

  constructor(call: ServerUnaryCall<Buffer, Buffer>, send: sendUnaryData<Buffer>) {
    this.#call = call;
    this.#send = send;
  }

  get isAwaited(): boolean {
    return !this.#call.cancelled;
  }

  reply(message: Uint8Array, trailers?: readonly Field[]): void {
    this.#settle()?.(null, Buffer.from(message), metadataOf(trailers));
  }

  fail(code: Status, details: string, trailers?: readonly Field[]): void {
    this.#settle()?.({ code, details, metadata: metadataOf(trailers) });
  }

  /**
   * The function that sends the answer; `undefined` after the first call, because grpc-js would
   * send a second answer.
   */
  #settle(): sendUnaryData<Buffer> | undefined {
    const send = this.#send;
    this.#send = undefined;
    return send;
  }
}

function metadataOf(trailers: readonly Field[] = []): Metadata {
  const metadata = new Metadata();
  for (const [name, value] of trailers)
    metadata.add(name, name.endsWith("-bin") ? Buffer.from(value, "base64") : value);
  return metadata;
}
