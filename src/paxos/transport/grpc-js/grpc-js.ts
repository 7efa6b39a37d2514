/** Carries peer streams over grpc-js, on connections that the node accepts and secures itself. */

import type { Socket } from "node:net";
import type { SecureContext } from "node:tls";
import {
  ChannelCredentials,
  type ConnectionInjector,
  Server,
  ServerCredentials,
} from "@grpc/grpc-js";
import { checkHostPort } from "../../../lib/base/host-port.ts";
import { withConnect } from "../../../lib/grpc/connections.ts";
import type { Authentication } from "../http2/acceptor.ts";
import type { DialSecurity } from "../http2/dial.ts";
import { securePeer } from "../http2/handshake.ts";
import type { PeerTransportSettings } from "../options.ts";
import type { Accept, PeerStream, StreamHandler } from "../wire.ts";
import {
  type AcceptedConnection,
  acceptCalls,
  channelOptions,
  dialCall,
  serverOptions,
} from "./wire.ts";

export interface GrpcJsOptions {
  readonly settings: PeerTransportSettings;
  /** If present, grpc-js secures the connections instead of the node. */
  readonly credentials:
    | { readonly dial: ChannelCredentials; readonly accept: ServerCredentials }
    | undefined;
  readonly accept: Accept;
}

export function dialPeer(
  { credentials, settings }: Omit<GrpcJsOptions, "accept">,
  address: string,
  security: DialSecurity | undefined,
  handler: StreamHandler,
): PeerStream {
  const chosen = credentials?.dial ?? createCredentials(address, security?.context);
  return dialCall(address, chosen, channelOptions(settings), handler);
}

export class GrpcJsPeers {
  readonly #server: Server;
  readonly #injector: ConnectionInjector;
  /** By the other end's ADDRESS:PORT, which is all that grpc-js reveals of a call's connection. */
  readonly #connections = new Map<string, AcceptedConnection>();

  constructor(options: GrpcJsOptions) {
    this.#server = new Server(serverOptions(options.settings));
    this.#injector = this.#server.createConnectionInjector(
      options.credentials?.accept ?? ServerCredentials.createInsecure(),
    );
    acceptCalls(this.#server, options.accept, (peer) => this.#connections.get(peer));
  }

  serve(socket: Socket, authentication: Authentication): void {
    const peer = `${socket.remoteAddress}:${socket.remotePort}`;
    // One port of a host can connect to two addresses of this machine. A call on the second
    // connection must not be attributed to the certificate of the first, or the reverse.
    if (socket.destroyed || this.#connections.has(peer)) {
      socket.destroy();
      return;
    }
    this.#connections.set(peer, { socket, authentication });
    socket.once("close", () => this.#connections.delete(peer));
    this.#injector.injectConnection(socket);
  }

  /** Destroys the sockets, because grpc-js closes only connections whose other end responds. */
  close(): void {
    this.#injector.destroy();
    this.#server.forceShutdown();
    for (const { socket } of this.#connections.values()) socket.destroy();
  }
}

function createCredentials(
  address: string,
  context: SecureContext | undefined,
): ChannelCredentials {
  const plain = ChannelCredentials.createInsecure();
  if (context === undefined) return plain;
  return withConnect(plain, (socket) => {
    return new Promise((resolve, reject) => {
      const { host } = checkHostPort("the peer address", address);
      const secured = securePeer(socket, host, context, (result) => {
        if (result.status === "secured") resolve({ socket: secured, secure: true });
        else reject(new Error(result.reason));
      });
    });
  });
}
