/**
 * Peer streams over grpc-js. Every dialled stream has a dedicated channel, and therefore a
 * dedicated connection.
 */
import type { Socket } from "node:net";
import {
  type ChannelCredentials,
  type ChannelOptions,
  Client,
  Metadata,
  type MethodDefinition,
  type Server,
  type ServerDuplexStream,
  type StatusObject,
  status,
} from "@grpc/grpc-js";
import { joined, type Pieces } from "../../../lib/base/encoding/pieces.ts";
import { VERSION } from "../../../lib/base/version.ts";
import { PeerServiceDefinition } from "../../../lib/gen/tsoracle/paxos/v1/peer.ts";
import { forAddresses, withConnect } from "../../../lib/grpc/connections.ts";
import { soon } from "../../../lib/platform/schedulers.ts";
import { bufferOf, FRAME_BYTES_MAX } from "../frames.ts";
import type { Authentication } from "../http2/acceptor.ts";
import type { PeerTransportSettings } from "../options.ts";
import type { Accept, PeerStream, StreamEnd, StreamHandler } from "../wire.ts";
import { ON_RESOLVED, PEER_SCHEME } from "./resolver.ts";

/**
 * The number of streams that a peer may open on one connection. Nodes open only one; the rest is
 * headroom for a client that opens a new stream before the previous one has ended.
 */
const STREAMS_PER_CONNECTION = 4;
/** A connection without a stream is closed after this many milliseconds. */
const IDLE_CONNECTION_MS = 30_000;

/** grpc-js passes the bytes through unchanged, because `frames.ts` encodes and decodes them. */
const asIs = (bytes: Buffer): Buffer => bytes;
export const connectMethod = {
  path: `/${PeerServiceDefinition.fullName}/${PeerServiceDefinition.methods.connect.name}`,
  requestStream: true,
  responseStream: true,
  requestSerialize: asIs,
  requestDeserialize: asIs,
  responseSerialize: asIs,
  responseDeserialize: asIs,
} satisfies MethodDefinition<Buffer, Buffer>;

/** The options shared by both ends. */
function commonOptions({ keepaliveMs, keepaliveTimeoutMs }: PeerTransportSettings): ChannelOptions {
  return {
    "grpc.max_receive_message_length": FRAME_BYTES_MAX,
    "grpc.max_send_message_length": FRAME_BYTES_MAX,
    "grpc.keepalive_time_ms": keepaliveMs,
    "grpc.keepalive_timeout_ms": keepaliveTimeoutMs,
    "grpc.enable_channelz": 0,
  };
}

/** The channel options for a dialled stream. */
export function channelOptions(settings: PeerTransportSettings): ChannelOptions {
  return {
    ...commonOptions(settings),
    "grpc.primary_user_agent": `tsoracle-node/${VERSION}`,
    "grpc.use_local_subchannel_pool": 1, // use a dedicated connection
    "grpc.keepalive_permit_without_calls": 1,
    "grpc.service_config_disable_resolution": 1, // ignore service configuration in the DNS
    "grpc.enable_http_proxy": 0, // ignore proxies in the environment
    "grpc.enable_retries": 0,
    // Even with retries disabled, grpc-js buffers up to 1 MB for them, and applies no backpressure
    // until that buffer is full.
    "grpc.per_rpc_retry_buffer_size": 0,
  };
}

/** Options of the server that accepts streams. */
export function serverOptions(settings: PeerTransportSettings): ChannelOptions {
  return {
    ...commonOptions(settings),
    "grpc.max_concurrent_streams": STREAMS_PER_CONNECTION,
    "grpc.max_connection_idle_ms": IDLE_CONNECTION_MS,
  };
}

/** Connects to `address` on a dedicated channel. */
export function dialCall(
  address: string,
  credentials: ChannelCredentials,
  options: ChannelOptions,
  handler: StreamHandler,
): PeerStream {
  return new DialledCall(address, credentials, options, handler);
}

export interface AcceptedConnection {
  readonly socket: Socket;
  readonly authentication: Authentication;
}

/**
 * Passes the streams that peers open on `server` to `accept`.
 * @param findConnection returns the open connection from an address in the grpc-js format,
 * ADDRESS:PORT.
 */
export function acceptCalls(
  server: Server,
  accept: Accept,
  findConnection: (peer: string) => AcceptedConnection | undefined,
): void {
  const connect = (call: ServerDuplexStream<Buffer, Buffer>): void => {
    const connection = findConnection(call.getPeer());
    if (connection === undefined) call.end();
    else acceptCall(call, accept, connection);
  };
  server.addService({ connect: connectMethod }, { connect });
}

/**
 * A stream that this node opened. The call is created directly on the client's channel, because the
 * client's own methods add an event emitter and interceptors.
 */
class DialledCall implements PeerStream {
  readonly #client: Client;
  readonly #sockets = new Set<Socket>();
  #hasEnded = false;
  readonly #call: ReturnType<ReturnType<Client["getChannel"]>["createCall"]>;
  readonly #handler: StreamHandler;

  constructor(
    address: string,
    credentials: ChannelCredentials,
    options: ChannelOptions,
    handler: StreamHandler,
  ) {
    this.#handler = handler;
    const watched = withConnect(forAddresses(credentials), async (socket, connector) => {
      this.#onSocket(socket);
      handler.onStep?.("tls");
      const connected = await connector.connect(socket);
      handler.onStep?.("greeting");
      return connected;
    });
    handler.onStep?.("lookup");
    this.#client = new Client(`${PEER_SCHEME}:///${address}`, watched, {
      ...options,
      [ON_RESOLVED]: () => handler.onStep?.("tcp"),
    });
    this.#call = this.#client
      .getChannel()
      .createCall(connectMethod.path, Number.POSITIVE_INFINITY, undefined, null, undefined);
    this.#call.start(new Metadata(), {
      onReceiveMetadata: () => undefined,
      onReceiveMessage: (message: Buffer | null) => {
        if (message === null) return;
        handler.onFrame(message);
        this.#call.startRead();
      },
      onReceiveStatus: (ended) => this.#onStatus(ended),
    });
    this.#call.startRead();
  }

  write(frame: Pieces, done: () => void): void {
    this.#call.sendMessageWithContext({ callback: () => done() }, bufferOf(joined(frame)));
  }

  end(): void {
    this.#call.halfClose();
  }

  destroy(): void {
    this.#call.cancelWithStatus(status.CANCELLED, "given up");
  }

  #onSocket(socket: Socket): void {
    if (this.#hasEnded) socket.destroy(); // connected too late
    this.#sockets.add(socket);
    socket.once("close", () => this.#sockets.delete(socket));
  }

  /**
   * Destroys the sockets, because closing a channel ends neither an unfinished handshake nor a
   * connection whose other end does not respond.
   */
  #onStatus({ code, details }: StatusObject): void {
    this.#hasEnded = true;
    this.#client.close();
    soon(() => {
      // by now grpc-js has written the end of the stream
      for (const socket of this.#sockets) socket.destroy();
    });
    this.#handler.onEnd(toStreamEnd(code, details));
  }
}

/** Matches the details of a status that grpc-js derives from a system error. */
const REFUSED = /\bECONNREFUSED\b/;
/** grpc-js keeps the message of a failed handshake, but drops its code. */
const TLS_FAILURE = /\bTLS\b|\bSSL routines\b|\bcertificate\b/;

function toStreamEnd(code: status, raw: string): StreamEnd {
  const details = raw
    .replaceAll(/\s+/g, " ")
    .replace(/\. Resolution note:\s*$/, "")
    .trim();
  if (code === status.OK) {
    return { detail: "the other end closed the stream", refused: false, malformed: false };
  }
  return {
    detail: details === "" ? (status[code] ?? `status ${code}`) : details,
    refused: code === status.UNAVAILABLE && REFUSED.test(details),
    isTlsFailure: TLS_FAILURE.test(details),
    // RESOURCE_EXHAUSTED means a frame above the size limit, and UNIMPLEMENTED a server without
    // this method. INTERNAL and UNKNOWN usually mean a response that is not gRPC.
    malformed: [
      status.RESOURCE_EXHAUSTED,
      status.UNIMPLEMENTED,
      status.INTERNAL,
      status.UNKNOWN,
    ].includes(code),
  };
}

function acceptCall(
  call: ServerDuplexStream<Buffer, Buffer>,
  accept: Accept,
  { socket, authentication }: AcceptedConnection,
): void {
  let ended = false;
  const handler = accept({
    ...authentication,
    bytesRead: () => socket.bytesRead,
    write: (frame, done) => {
      if (!ended && call.writable) call.write(bufferOf(joined(frame)), () => done());
    },
    end: () => {
      call.end();
    },
    destroy: () => {
      // `call.destroy()` ends neither the HTTP/2 stream nor the connection
      socket.destroy();
      call.destroy();
    },
  });
  const end = (detail: string): void => {
    if (ended) return;
    ended = true;
    handler.onEnd({ detail, refused: false, malformed: false });
    call.end();
  };
  call.on("data", (bytes: Buffer) => {
    if (!ended) handler.onFrame(bytes);
  });
  call.on("end", () => end("the other end closed the stream"));
  call.on("cancelled", () => end("the connection was lost"));
  call.on("error", (error: Error) => end(error.message));
  call.on("close", () => end("the stream was closed"));
}
