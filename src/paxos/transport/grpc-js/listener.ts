/**
 * The port on which a node accepts its peers with grpc-js. It keeps track of the sockets itself,
 * because grpc-js can close only those whose other end answers.
 */
import type { Server as NetServer, Socket } from "node:net";
import type { ConnectionInjector, Server, ServerCredentials } from "@grpc/grpc-js";
import { openPort, type Port } from "../port.ts";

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

  /** Destroys the connection from this address, ADDRESS:PORT, if it is still open. */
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
