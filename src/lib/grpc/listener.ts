/**
 * A server's port. It owns the sockets of all connections, to limit their number and to close them.
 */
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import {
  createServer as createTlsServer,
  type TLSSocket,
  type Server as TlsServer,
} from "node:tls";
import { type Logger, silentLogger } from "../base/logger.ts";
import { findFlaw, loadRenewal } from "../net/certificates.ts";
import { forgetCertificates, recordCertificates } from "../net/expiry.ts";
import {
  createHandshakeLog,
  createSecureServer,
  type ListenerTls,
  type OnHandshakeFailure,
  renewSecureServer,
  SERVER_USE,
  setOfListener,
  TLS_HANDSHAKE,
  UNEXPECTED_TLS,
} from "../net/tls-listener.ts";
import { ReceiveBudget } from "./core/message-reader.ts";
import type { ServerContext } from "./core/server-call.ts";
import type { Method } from "./core/service.ts";
import { ServerSocket } from "./server-socket.ts";

export interface ListenerOptions {
  readonly host: string;
  /** 0 picks a free port. */
  readonly port: number;
  readonly tls: ListenerTls | undefined;
  /** Receives failed handshakes, and a warning if clients will reject `tls`. */
  readonly logger?: Logger | undefined;
  readonly methods: readonly Method[];
  /** Maximum size of a request message, in bytes. */
  readonly messageMax: number;
  /** Maximum number of open connections. Further ones are closed immediately. */
  readonly connectionsMax: number;
  /**
   * Called when a connection is refused because `connectionsMax` are open. `count` is the number of
   * connections refused since at least 10% of `connectionsMax` were last free.
   */
  readonly onRefused: (count: number) => void;
  /** See `ServerContext.onCallRefused`. */
  readonly onCallRefused?: ServerContext["onCallRefused"];
  /**
   * Length of a tick, ms: all timeouts of connections are counted in ticks. For tests.
   * @defaultValue 1000
   */
  readonly tickMs?: number | undefined;
}

/** Maximum number of concurrent calls on one connection. */
const CALLS_MAX = 16_384;
/** How many of them may be streaming calls. Behind a proxy, a connection may carry many clients. */
const STREAMING_MAX = 1_000;
/** Maximum total size of the partially received requests on all connections, in bytes. */
const INCOMPLETE_REQUESTS_MAX = 64 * 1024 * 1024;
const HANDSHAKE_TICKS = 10;
const TICK_MS = 1_000;
const BACKLOG = 1_024;
/** The fraction of `connectionsMax` that must be free before the count of refusals is reset. */
const FREE_PART = 0.1;

export class Listener {
  readonly port: number;
  readonly #server: Server | TlsServer;
  readonly #options: ListenerOptions;
  /** All sockets, including those in a TLS handshake. */
  readonly #sockets = new Set<Socket>();
  readonly #connections = new Set<ServerSocket>();
  readonly #ticks: NodeJS.Timeout;
  readonly #methods: ReadonlyMap<string, Method>;
  readonly #budget = new ReceiveBudget(INCOMPLETE_REQUESTS_MAX);
  #refused = 0;
  /** Connections that were refused since the start, because `connectionsMax` were open. */
  refusedTotal = 0;
  #isClosing = false;
  #onEmpty: (() => void) | undefined;

  private constructor(
    server: Server | TlsServer,
    options: ListenerOptions,
    onFailure: OnHandshakeFailure,
  ) {
    this.#server = server;
    this.#options = options;
    this.#methods = new Map(options.methods.map((method) => [method.path, method]));
    this.port = (server.address() as AddressInfo).port;
    server.on("connection", (socket: Socket) => this.#onSocket(socket));
    if (options.tls === undefined) {
      server.on("connection", (socket: Socket) => {
        socket.once("data", ([first]: Uint8Array) => {
          if (first === TLS_HANDSHAKE) {
            onFailure(socket.remoteAddress ?? "an unknown address", UNEXPECTED_TLS);
          }
        });
        this.#onReady(socket);
      });
    } else {
      server.on("secureConnection", (socket: TLSSocket) =>
        this.#onReady(socket, socket.alpnProtocol === "h2"),
      );
      recordCertificates(this, "server", setOfListener(options.tls));
    }
    this.#ticks = setInterval(() => {
      for (const connection of this.#connections) connection.tick();
    }, options.tickMs ?? TICK_MS).unref();
  }

  /**
   * @throws the system's error if it cannot listen on the address, or an error of the TLS layer.
   */
  static async listen(options: ListenerOptions): Promise<Listener> {
    const { host, port, tls, tickMs = TICK_MS, logger = silentLogger } = options;
    const handshakeTimeoutMs = HANDSHAKE_TICKS * tickMs;
    const onFailure = createHandshakeLog(logger, "client");
    const flaw = tls && findFlaw(setOfListener(tls), SERVER_USE);
    if (flaw !== undefined) logger.warn({ event: "certificate-unusable" }, flaw);
    const server =
      tls === undefined
        ? createServer({ noDelay: true })
        : createSecureServer(createTlsServer, tls, {
            protocol: "h2",
            handshakeTimeoutMs,
            onFailure,
          });
    await new Promise<void>((resolve, reject) => {
      server.once("error", reject);
      server.listen({ host, port, backlog: BACKLOG }, () => {
        server.off("error", reject);
        resolve();
      });
    });
    server.on("error", () => undefined); // one connection could not be accepted; later ones can
    return new Listener(server, options, onFailure);
  }

  /** The number of open connections. */
  get connections(): number {
    return this.#sockets.size;
  }

  get isSecure(): boolean {
    return this.#options.tls !== undefined;
  }

  /** Whether clients need a certificate. This cannot change while the listener is open. */
  get needsClientCert(): boolean {
    return this.#options.tls?.clientCa !== undefined;
  }

  /**
   * Uses `tls` for new connections. Open connections keep their certificate.
   * @throws OracleError TSO_INVALID_OPTION if no client could use it; the earlier one stays in use
   */
  renew(tls: ListenerTls): void {
    if (!("setSecureContext" in this.#server)) return;
    loadRenewal(setOfListener(tls), SERVER_USE);
    renewSecureServer(this.#server, tls);
    if (!this.#isClosing) recordCertificates(this, "server", setOfListener(tls));
  }

  /**
   * Stops accepting connections and calls. Calls in progress have `graceMs` to finish. All sockets
   * are closed when this resolves.
   */
  async close(graceMs: number): Promise<void> {
    this.#isClosing = true;
    forgetCertificates(this);
    this.#server.close();
    const isEmpty = new Promise<void>((resolve) => {
      this.#onEmpty = resolve;
    });
    if (graceMs > 0) for (const connection of this.#connections) connection.drain();
    const timer = setTimeout(() => this.#destroyAll(), graceMs);
    for (const socket of this.#sockets) if (graceMs === 0) socket.destroy();
    this.#checkEmpty();
    await isEmpty;
    clearTimeout(timer);
    clearInterval(this.#ticks);
  }

  #destroyAll(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  #checkEmpty(): void {
    if (this.#sockets.size === 0) this.#onEmpty?.();
  }

  #onSocket(socket: Socket): void {
    const { connectionsMax, onRefused } = this.#options;
    if (this.#isClosing || this.#sockets.size >= connectionsMax) {
      socket.on("error", () => undefined);
      socket.destroy();
      if (this.#isClosing) return;
      this.#refused += 1;
      this.refusedTotal += 1;
      onRefused(this.#refused);
      return;
    }
    this.#sockets.add(socket);
    socket.on("close", () => {
      this.#sockets.delete(socket);
      if (this.#sockets.size <= connectionsMax * (1 - FREE_PART)) this.#refused = 0;
      this.#checkEmpty();
    });
  }

  /** `isHttp2` is false for a TLS client that has not chosen HTTP/2 by ALPN. */
  #onReady(socket: Socket, isHttp2 = true): void {
    if (socket.destroyed) return;
    const connection = new ServerSocket(socket, {
      methods: this.#methods,
      messageMax: this.#options.messageMax,
      callsMax: CALLS_MAX,
      streamingMax: STREAMING_MAX,
      budget: this.#budget,
      onCallRefused: this.#options.onCallRefused,
    });
    this.#connections.add(connection);
    socket.on("close", () => this.#connections.delete(connection));
    if (!isHttp2) connection.refuse("over TLS, a client must ask for HTTP/2 by ALPN: h2");
    else if (this.#isClosing) connection.drain(); // it was in its handshake when `close` was called
  }
}
