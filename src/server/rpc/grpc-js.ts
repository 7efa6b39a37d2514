/** Mounts the services on a grpc-js server. */
import type {
  Metadata,
  Server,
  ServerUnaryCall,
  ServiceDefinition,
  sendUnaryData,
  UntypedServiceImplementation,
} from "@grpc/grpc-js";
import { bareHost } from "../../lib/base/host-port.ts";
import {
  type Caller,
  type Field,
  FORWARDED_USER_HEADER,
  type UnaryCall,
  type UnaryMethod,
} from "../../lib/grpc/core/service.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import { readCertificate } from "../../lib/grpc/remote.ts";
import { isLoopbackHost } from "../../lib/net/loopback.ts";
import { runDetached } from "../../lib/platform/context.ts";

/**
 * @param findRefusal Returns why a call is not authenticated, whatever its method.
 * @throws Error if `server` already has one of the methods.
 */
export function mountOnGrpcJs(
  server: Pick<Server, "addService">,
  methods: readonly UnaryMethod[],
  findRefusal: (call: UnaryCall) => string | undefined,
): void {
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
    ) => {
      const received = new GrpcJsCall(call, send);
      const refusal = findRefusal(received);
      if (refusal === undefined) runDetached(() => method.handle(call.request, received));
      else received.fail(Status.UNAUTHENTICATED, refusal);
    };
  }
  server.addService(definition, implementation);
  allowResets(server);
}

/**
 * Lifts a limit of Node's HTTP/2 server, which closes a connection after about 1,000 cancelled
 * calls with a GOAWAY that covers fewer calls than were processed. Clients then transparently retry
 * processed calls, which leaves gaps in sequences. grpc-js does not expose this limit, so it is set
 * in the internal options from which grpc-js creates its HTTP/2 server.
 */
function allowResets(server: object): void {
  const options: unknown = Reflect.get(server, "commonServerOptions");
  if (typeof options === "object" && options !== null) {
    Object.assign(options, { streamResetBurst: RESETS_MAX, streamResetRate: RESETS_MAX });
  }
}

/** The allowed burst and per-second rate of cancelled calls, far above what any client reaches. */
const RESETS_MAX = 1_000_000;

/** The methods encode and decode messages themselves. */
function unchanged(bytes: Buffer): Buffer {
  return bytes;
}

class GrpcJsCall implements UnaryCall {
  readonly #call: ServerUnaryCall<Buffer, Buffer>;
  #send: sendUnaryData<Buffer> | undefined;
  #caller: Caller | undefined;

  constructor(call: ServerUnaryCall<Buffer, Buffer>, send: sendUnaryData<Buffer>) {
    this.#call = call;
    this.#send = send;
  }

  /** Read on demand, because a server that admits everyone does not need it. */
  get caller(): Caller {
    this.#caller ??= readCaller(this.#call);
    return this.#caller;
  }

  get isAwaited(): boolean {
    return !this.#call.cancelled;
  }

  reply(message: Uint8Array, trailers?: readonly Field[]): void {
    this.#settle()?.(null, Buffer.from(message), toMetadata(this.#call, trailers));
  }

  fail(code: Status, details: string, trailers?: readonly Field[]): void {
    this.#settle()?.({ code, details, metadata: toMetadata(this.#call, trailers) });
  }

  /**
   * Returns the function that sends the response. Later calls return `undefined`, because grpc-js
   * would otherwise send a second response.
   */
  #settle(): sendUnaryData<Buffer> | undefined {
    const send = this.#send;
    this.#send = undefined;
    return send;
  }
}

function readCaller(call: ServerUnaryCall<Buffer, Buffer>): Caller {
  const read = (name: string): string | undefined => {
    const values = call.metadata.get(name);
    return values.length === 0 ? undefined : values.join(", ");
  };
  // Older releases of grpc-js lack this method. Their connections count as unencrypted.
  const context = call.getAuthContext?.();
  // This is not HOST:PORT, because grpc-js can omit the brackets of an IPv6 address.
  const address = bareHost(call.getPeer().replace(/:\d+$/, ""));
  return {
    authorization: read("authorization"),
    forwardedUser: read(FORWARDED_USER_HEADER),
    // grpc-js asks for a client certificate only if it also verifies it.
    certificate: readCertificate(context?.sslPeerCertificate),
    address,
    isPrivate: context?.transportSecurityType === "ssl" || isLoopbackHost(address),
  };
}

/** Takes the class from the call, so that a server without `attach` does not load grpc-js. */
function toMetadata(
  call: ServerUnaryCall<Buffer, Buffer>,
  trailers: readonly Field[] = [],
): Metadata {
  const metadata: Metadata = Reflect.construct(call.metadata.constructor, []);
  for (const [name, value] of trailers) {
    metadata.add(name, name.endsWith("-bin") ? Buffer.from(value, "base64") : value);
  }
  return metadata;
}
