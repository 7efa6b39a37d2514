/**
 * The port on which a node accepts its peers over HTTP/2, with TLS, without it, or both. The first
 * byte of a connection distinguishes TLS from plaintext HTTP/2.
 */
import type { Server, Socket } from "node:net";
import {
  createServer as createTlsServer,
  type PeerCertificate,
  type SecureContextOptions,
  type TLSSocket,
  type Server as TlsServer,
} from "node:tls";
import { ReceiveBudget } from "../../../grpc/core/message-reader.ts";
import { ServerConnection } from "../../../grpc/core/server-connection.ts";
import type { ServerStream, ServerStreamEvents } from "../../../grpc/core/service.ts";
import { Status } from "../../../grpc/core/status.ts";
import { ErrorCode } from "../../../http2/codes.ts";
import { bareHost } from "../../../net/host.ts";
import { reasonOf } from "../../../net/reasons.ts";
import { setServerContext, TLS_HANDSHAKE } from "../../../net/tls-listener.ts";
import { FRAME_BYTES_MAX } from "../frames.ts";
import type { PeerTransportSettings } from "../options.ts";
import { checkHostName, checkIssuer, PEER_USE } from "../peer-certificate.ts";
import type { Accept, PeerStream, StreamHandler } from "../wire.ts";
import { ALLOWANCE, CONNECT_PATH, FrameRoom, sendAndClose } from "./common.ts";
import { PeerSocket } from "./peer-socket.ts";

export interface ListenSecurity extends SecureContextOptions {
  /** Whether to also accept connections without TLS. */
  readonly isOptional: boolean;
}

export interface Http2ListenerOptions {
  readonly settings: PeerTransportSettings;
  readonly security: ListenSecurity | undefined;
  readonly accept: Accept;
  /** Called when a connection from `host` is refused before it has identified itself as a node. */
  readonly onUnidentified: (host: string, reason: string) => void;
  /** Called when the process at `host` refuses this node. */
  readonly onRefused: (host: string, reason: string) => void;
}

/**
 * The number of streams that a peer may open on one connection. Nodes open only one; the rest is
 * headroom for a client that opens a new stream before the previous one has ended.
 */
const STREAMS_PER_CONNECTION = 4;
/** The maximum total size of partially received frames across all connections, in bytes. */
const INCOMPLETE_FRAMES_MAX = 256 * 1024 * 1024;

export class Http2Listener {
  readonly #server: Server;
  readonly #options: Http2ListenerOptions;
  readonly #tls: TlsServer | undefined;
  readonly #sockets = new Set<Socket>();
  readonly #budget = new ReceiveBudget(INCOMPLETE_FRAMES_MAX);

  constructor(server: Server, options: Http2ListenerOptions) {
    this.#server = server;
    this.#options = options;
    this.#tls = options.security && this.#tlsServer();
    if (options.security !== undefined) this.renew(options.security);
    server.on("connection", (socket) => this.#onSocket(socket));
  }

  /** Replaces the certificate for new connections. */
  renew(context: SecureContextOptions): void {
    if (this.#tls !== undefined) setServerContext(this.#tls, context);
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  /** This server never listens. `#onSocket` passes it the connections that begin with TLS. */
  #tlsServer(): TlsServer {
    return createTlsServer({
      ALPNProtocols: ["h2"],
      requestCert: true,
      rejectUnauthorized: false, // `#onSecure` checks it, and sends the reason to the other end
      handshakeTimeout: this.#options.settings.connectTimeoutMs,
    })
      .on("secureConnection", (socket) => this.#onSecure(socket))
      .on("tlsClientError", (error: Error & { readonly code?: string }, socket) => {
        // A process that exits during a handshake does not warrant a warning.
        if (error.code !== "ECONNRESET")
          this.#options.onUnidentified(hostOf(socket), reasonOf(error));
        socket.destroy();
      });
  }

  #onSocket(socket: Socket): void {
    this.#sockets.add(socket);
    const timer = setTimeout(() => socket.destroy(), this.#options.settings.connectTimeoutMs);
    socket.on("error", () => undefined);
    socket.once("close", () => {
      this.#sockets.delete(socket);
      clearTimeout(timer);
    });
    const onReadable = (): void => {
      const first: Buffer | null = socket.read();
      if (first === null) return;
      clearTimeout(timer);
      socket.off("readable", onReadable);
      socket.unshift(first); // put it back for the next reader
      this.#onFirst(socket, first[0] === TLS_HANDSHAKE);
    };
    socket.on("readable", onReadable);
  }

  #onFirst(socket: Socket, isTls: boolean): void {
    const { security, onUnidentified } = this.#options;
    if (isTls && this.#tls !== undefined) {
      this.#tls.emit("connection", socket);
      return;
    }
    const reason = isTls
      ? `it speaks TLS, and this node has no certificate: ${PEER_USE.forPlain}`
      : security?.isOptional === false
        ? `it does not speak TLS: it needs ${PEER_USE.cert}, with its key and CA`
        : undefined;
    if (reason === undefined) return this.#serve(socket, undefined);
    onUnidentified(hostOf(socket), reason);
    this.#refuse(socket, reason);
  }

  /** Checks only the CA. The host name is checked once the peer has identified itself. */
  #onSecure(socket: TLSSocket): void {
    const fault = checkIssuer(socket);
    if (fault === undefined) return this.#serve(socket, socket);
    this.#options.onUnidentified(hostOf(socket), fault);
    this.#refuse(socket, fault);
  }

  /** Sends the reason to the client, and closes the connection. */
  #refuse(socket: Socket, reason: string): void {
    const { http } = this.#connection({ open: ignoreStream, onOutput: ignore, onGoaway: ignore });
    http.fail(ErrorCode.INADEQUATE_SECURITY, `${hostOf(socket)} is refused: ${reason}`);
    sendAndClose(socket, http.take());
  }

  #serve(socket: Socket, secured: TLSSocket | undefined): void {
    const { settings, accept, onRefused } = this.#options;
    const hasTls = this.#tls !== undefined;
    // Read it now, because a socket that has closed no longer has its certificate.
    const certificate = secured?.getPeerCertificate();
    const streams = new Set<AcceptedCall>();
    const host = hostOf(socket);
    const { http } = this.#connection({
      open: (stream) => {
        clearTimeout(timer);
        for (const each of streams) if (each.hasEnded) streams.delete(each);
        const call = new AcceptedCall(stream, driver, { certificate, hasTls }, accept);
        streams.add(call);
        return call;
      },
      onOutput: () => driver.schedule(),
      onGoaway: (reason, code) => {
        // The peer does not accept this node's certificate.
        if (code === ErrorCode.INADEQUATE_SECURITY) onRefused(host, reason);
      },
    });
    const connection = {
      http,
      receive: (bytes: Uint8Array) => http.receive(bytes),
      lose: (reason: string) => http.lose(ErrorCode.CANCEL, reason),
    };
    const driver: PeerSocket = new PeerSocket(socket, connection, {
      ...settings,
      onRoom: () => {
        for (const call of streams) call.room.onRoom();
      },
      onClosed: (reason) => {
        clearTimeout(timer);
        for (const call of streams) call.onClosed(reason);
      },
    });
    const timer = setTimeout(
      () => driver.destroy("it opened no stream"),
      settings.connectTimeoutMs,
    ).unref();
  }

  #connection({
    open,
    onOutput,
    onGoaway,
  }: {
    readonly open: (stream: ServerStream) => ServerStreamEvents;
    readonly onOutput: () => void;
    readonly onGoaway: (reason: string, code: number) => void;
  }): ServerConnection {
    return new ServerConnection({
      methods: new Map([[CONNECT_PATH, { path: CONNECT_PATH, open }]]),
      callsMax: STREAMS_PER_CONNECTION,
      messageMax: FRAME_BYTES_MAX,
      allowance: ALLOWANCE,
      budget: this.#budget,
      onOutput,
      onGoaway,
    });
  }
}

const ignore = (): void => undefined;

/** Event handlers for a connection that is refused before it can open a stream. */
const ignoreStream = (): ServerStreamEvents => ({
  onMessage: ignore,
  onSent: ignore,
  onHalfClosed: ignore,
  onLost: ignore,
});

function hostOf({ remoteAddress }: Socket): string {
  return remoteAddress ?? "an address that is gone";
}

/** A stream that a peer opened to this node, over HTTP/2. */
export class AcceptedCall implements PeerStream, ServerStreamEvents {
  readonly room = new FrameRoom();
  readonly #stream: ServerStream;
  readonly #socket: PeerSocket;
  readonly certificateFault: PeerStream["certificateFault"];
  readonly certificate: PeerStream["certificate"];
  readonly isUnverified: boolean;
  readonly #handler: StreamHandler;
  hasEnded = false;

  constructor(
    stream: ServerStream,
    socket: PeerSocket,
    {
      certificate,
      hasTls,
    }: { readonly certificate: PeerCertificate | undefined; readonly hasTls: boolean },
    accept: Accept,
  ) {
    this.#stream = stream;
    this.#socket = socket;
    this.isUnverified = hasTls && certificate === undefined;
    if (certificate !== undefined) {
      this.certificate = certificate.raw;
      this.certificateFault = (address) =>
        checkHostName(certificate, bareHost(address.slice(0, address.lastIndexOf(":"))));
    }
    this.#handler = accept(this);
  }

  write(frame: readonly Uint8Array[], done: () => void): void {
    this.room.wrote(this.#stream.send(...frame), done);
  }

  end(): void {
    this.#stream.end(Status.OK, "");
    this.#socket.retire();
  }

  destroy(): void {
    this.#socket.destroy("given up");
  }

  onMessage(bytes: Uint8Array): void {
    if (!this.hasEnded) this.#handler.onFrame(bytes);
  }

  onSent(): void {
    this.room.onPassed();
    this.#socket.schedule();
  }

  onHalfClosed(): void {
    this.end();
    this.onClosed("the other end closed the stream");
  }

  onLost(reason: string): void {
    this.onClosed(reason);
    this.#socket.retire();
  }

  onClosed(detail: string): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    this.#handler.onEnd({ detail, refused: false, malformed: false });
  }
}
