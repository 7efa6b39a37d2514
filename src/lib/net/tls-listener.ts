/** Server-side TLS: the options of a port, their renewal, and the reasons for failed handshakes. */

import type { Socket } from "node:net";
import type { SecureContextOptions, Server, TLSSocket, TlsOptions } from "node:tls";
import { LogLimiter } from "../base/log-limiter.ts";
import type { Logger } from "../base/logger.ts";
import { contextOptions, type Pem, type TlsSet, type TlsUse } from "./certificates.ts";
import { reasonOf, reasonOfCode } from "./reasons.ts";

export interface ListenerTls {
  readonly cert: Pem;
  readonly key: Pem;
  /** If set, only clients with a certificate from this CA are accepted. */
  readonly clientCa?: Pem | undefined;
}

/** Called with the client's address and the cause. "It" in `reason` is the client. */
export type OnHandshakeFailure = (address: string, reason: string) => void;

export const SERVER_USE: TlsUse = {
  role: "server",
  cert: "tls.cert (--tls-cert)",
  key: "tls.key (--tls-key)",
  ca: "tls.clientCa (--tls-client-ca)",
};

/** The first byte of a TLS connection. */
export const TLS_HANDSHAKE = 0x16;
/** The reason for a client that begins with `TLS_HANDSHAKE` on a port without TLS. */
export const UNEXPECTED_TLS = `it speaks TLS, but this port does not: set ${SERVER_USE.cert} and ${SERVER_USE.key}, or connect without TLS`;

/** Each reason is logged at most once in this many ms. */
const LOG_EVERY_MS = 60_000;
/** The maximum number of different reasons that are logged in that time. */
const LOG_REASONS_MAX = 16;

export function setOfListener({ cert, key, clientCa }: ListenerTls): TlsSet {
  return { cert, key, ca: clientCa };
}

/** Creates a port's server with `create`: the `createServer` of `node:tls` or of `node:https`. */
export function createSecureServer<S extends Server>(
  create: (options: TlsOptions) => S,
  tls: ListenerTls,
  options: {
    readonly protocol: "h2" | "http/1.1";
    readonly handshakeTimeoutMs: number;
    readonly onFailure: OnHandshakeFailure;
  },
): S {
  const needsClientCert = tls.clientCa !== undefined;
  const server = create({
    ALPNProtocols: [options.protocol],
    requestCert: needsClientCert,
    rejectUnauthorized: needsClientCert,
    handshakeTimeout: options.handshakeTimeoutMs,
    noDelay: true,
  });
  renewSecureServer(server, tls);
  // A socket remembers its address once it has been read, and may be closed when it is needed.
  server.on("connection", (socket: Socket) => void socket.remoteAddress);
  server.on("tlsClientError", (error: Error & { readonly code?: string }, socket) => {
    const reason = explainFailure(error, socket);
    if (reason !== undefined) options.onFailure(addressOf(socket), reason);
    // After a handshake timeout Node leaves the socket open.
    if (error.code === "ERR_TLS_HANDSHAKE_TIMEOUT") socket.destroy();
  });
  return server;
}

/** Uses `tls`, which the caller has checked, for new connections. */
export function renewSecureServer(server: Server, tls: ListenerTls): void {
  setServerContext(server, contextOptions(setOfListener(tls)));
}

/** `Server.setSecureContext`, which by itself drops the option `allowPartialTrustChain`. */
export function setServerContext(server: Server, options: SecureContextOptions): void {
  server.setSecureContext(options);
  if (options.allowPartialTrustChain === true) {
    Reflect.get(server, "_sharedCreds")?.context?.setAllowPartialTrustChain?.();
  }
}

/** Logs failed handshakes on one port at a bounded rate, with the number that were left out. */
export function createHandshakeLog(
  logger: Logger,
  port: "client" | "http",
  now: () => number = () => performance.now(),
): OnHandshakeFailure {
  const limiter = new LogLimiter(LOG_EVERY_MS, LOG_REASONS_MAX);
  let omitted = 0;
  return (address, reason) => {
    if (!limiter.admit(now(), reason)) {
      omitted += 1;
      return;
    }
    logger.warn(
      { event: "tls-handshake-failed", port, address, omitted },
      `the TLS handshake with ${address} failed: ${reason}`,
    );
    omitted = 0;
  };
}

/** Returns `undefined` for a client that has sent nothing, such as a TCP probe. */
function explainFailure(
  error: Error & { readonly code?: string },
  socket: TLSSocket,
): string | undefined {
  // Node closes the connection of a client whose certificate it rejects, and reports only that.
  if (socket.authorizationError) {
    return reasonOfCode(String(socket.authorizationError), {
      ca: SERVER_USE.ca,
      usage: "clientAuth",
    });
  }
  switch (error.code) {
    case "ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE":
      return `it showed no certificate, but ${SERVER_USE.ca} requires one`;
    case "ERR_SSL_WRONG_VERSION_NUMBER":
    case "ERR_SSL_HTTP_REQUEST":
      return `it does not speak TLS, but this port has ${SERVER_USE.cert}: enable TLS in the client`;
    case "ERR_SSL_TLSV1_ALERT_UNKNOWN_CA":
      return `it does not trust the CA of ${SERVER_USE.cert}: give the client that CA`;
    case "ERR_TLS_HANDSHAKE_TIMEOUT":
      return hasSpoken(socket) ? "it did not finish the handshake in time" : undefined;
    case "ECONNRESET":
      return hasSpoken(socket)
        ? `it closed the connection, probably because it does not trust the CA of ${SERVER_USE.cert}, expects another host name in it, or finds it expired`
        : undefined;
    default:
      return reasonOf(error);
  }
}

/** The TCP socket under a TLS socket, which Node does not declare. */
function tcpSocketOf(socket: TLSSocket): Socket | undefined {
  return Reflect.get(socket, "_parent") ?? undefined;
}

function hasSpoken(socket: TLSSocket): boolean {
  return tcpSocketOf(socket)?.bytesRead !== 0;
}

function addressOf(socket: TLSSocket): string {
  return socket.remoteAddress ?? tcpSocketOf(socket)?.remoteAddress ?? "an unknown address";
}
