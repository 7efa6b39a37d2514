/** A transport that uses grpc-js connections and credentials. */

import type { Server as NetServer, Socket } from "node:net";
import {
  type ChannelCredentials,
  type ConnectionInjector,
  Server,
  type ServerCredentials,
} from "@grpc/grpc-js";
import type { PeerTransportSettings } from "../options.ts";
import { isPortOpen } from "../outside.ts";
import { openPort, type Port } from "../port.ts";
import { StreamTransport } from "../stream-transport.ts";
import type { PeerIdentity, PeerTransport, TransportReceiver } from "../transport.ts";
import { acceptCalls, channelOptions, dialCall, serverOptions } from "./wire.ts";

export interface GrpcJsTransportOptions {
  readonly listen: string;
  readonly settings: PeerTransportSettings;
  readonly credentials: { readonly dial: ChannelCredentials; readonly accept: ServerCredentials };
  readonly claim: PeerIdentity;
  readonly receiver: TransportReceiver;
}

/** @throws OracleError TSO_INVALID_OPTION if the address is not available. */
export async function openGrpcJsTransport({
  listen,
  settings,
  credentials,
  claim,
  receiver,
}: GrpcJsTransportOptions): Promise<PeerTransport> {
  const dialled = channelOptions(settings);
  const server = new Server(serverOptions(settings));
  const listener = await Listener.open(server, listen, credentials.accept);
  const transport = new StreamTransport({
    claim,
    receiver,
    settings,
    wire: {
      address: listener.address,
      dial: (address, _, handler) => dialCall(address, credentials.dial, dialled, handler),
      isOpen: isPortOpen,
      close: () => listener.close(),
    },
  });
  acceptCalls(server, transport.accept, (peer) => listener.disconnect(peer));
  return transport;
}

/**
 * The port on which a node accepts its peers with grpc-js. It tracks the sockets itself, because
 * grpc-js can close only connections whose other end responds.
 */
export class Listener {
  readonly address: string;
  readonly #server: Server;
  readonly #injector: ConnectionInjector;
  readonly #sockets = new Set<Socket>();
  readonly #net: NetServer;

  private constructor(
    server: Server,
    credentials: ServerCredentials,
    { server: net, address }: Port,
  ) {
    this.#server = server;
    this.#net = net;
    this.#injector = server.createConnectionInjector(credentials);
    net.on("connection", (socket) => this.#onSocket(socket));
    this.address = address;
  }

  /** @throws OracleError TSO_INVALID_OPTION if the address is not valid, or not available. */
  static async open(
    server: Server,
    listen: string,
    credentials: ServerCredentials,
  ): Promise<Listener> {
    return new Listener(server, credentials, await openPort(listen));
  }

  close(): void {
    this.#net.close();
    this.#injector.destroy();
    this.#server.forceShutdown();
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Destroys the connection from `peer` (ADDRESS:PORT), if it is still open. */
  disconnect(peer: string): void {
    for (const socket of this.#sockets)
      if (`${socket.remoteAddress}:${socket.remotePort}` === peer) socket.destroy();
  }

  #onSocket(socket: Socket): void {
    this.#sockets.add(socket);
    socket.once("close", () => this.#sockets.delete(socket));
    this.#injector.injectConnection(socket);
  }
}
