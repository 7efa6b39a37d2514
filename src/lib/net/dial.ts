/** Opens connections: TCP, optionally through a proxy, and optionally with TLS. */
import type { Socket } from "node:net";
import { formatHostPort } from "../base/host-port.ts";
import { connectToAny } from "./addresses.ts";
import { lookups } from "./lookup.ts";
import type { DialStep } from "./overdue.ts";
import type { HttpProxy } from "./proxy.ts";
import { NO_PROTOCOL, reasonOf } from "./reasons.ts";
import { type ClientSecurity, serverNames } from "./tls.ts";
import { nodeTls } from "./tls-modules.ts";

export interface DialOptions {
  /** A name or an address. An IPv6 address has no brackets. */
  readonly host: string;
  readonly port: number;
  /** `undefined` for a connection without TLS. */
  readonly tls: ClientSecurity | undefined;
  readonly proxy: HttpProxy | undefined;
  /** Whether the caller speaks HTTP/1.1. By default, a TLS server must agree to HTTP/2. */
  readonly isHttp1?: boolean;
  /** Called asynchronously when a step after the lookup begins. */
  readonly onStep?: (step: DialStep) => void;
  /** Whether the process may exit although the TCP connection is open. */
  readonly isBackground?: boolean;
}

export type Dialled =
  /**
   * Nothing has been read from the socket. Attach listeners before `done` returns, so that no data
   * and no event is missed.
   */
  | { readonly type: "connected"; readonly socket: Socket }
  | {
      readonly type: "failed";
      /** A human-readable reason. It does not include the endpoint. */
      readonly details: string;
      /** The socket's or the lookup's error, if there is one. */
      readonly cause?: Error | undefined;
    };

/**
 * Connects, and calls `done` once, asynchronously. The returned function cancels the attempt so
 * that `done` is not called, and has no effect afterwards. There is no timeout, so the caller must
 * cancel.
 */
export function dial(
  { host, port, tls, proxy, isHttp1 = false, onStep, isBackground = false }: DialOptions,
  done: (result: Dialled) => void,
): () => void {
  const proxyName = proxy === undefined ? "" : `proxy ${formatHostPort(proxy)}`;
  /** The party that the socket is currently talking to, for error messages. */
  let remote: "proxy" | "server" = proxy === undefined ? "server" : "proxy";
  let hasEnded = false;
  /** Assigned once the TCP connection is open. */
  let socket: Socket;

  const fail = (details: string, cause?: Error): void => {
    if (hasEnded) return;
    hasEnded = true;
    cancelStep();
    done({ type: "failed", details, cause });
  };
  const failWith = (reason: string, cause?: Error): void => {
    if (proxy === undefined) fail(reason, cause);
    else if (remote === "proxy") fail(`${proxyName}: ${reason}`, cause);
    else fail(`${reason}, through ${proxyName}`, cause);
  };
  const onError = (error: Error): void => failWith(reasonOf(error, tls?.use), error);
  const onClose = (): void => failWith("it closed the connection");
  const watch = (next: Socket): Socket => next.on("error", onError).on("close", onClose);
  /**
   * Removes the listeners before the socket is handed over. They stay on a destroyed socket,
   * because an error without a listener would crash the process.
   */
  const release = (): Socket => socket.off("error", onError).off("close", onClose);

  const succeed = (): void => {
    hasEnded = true;
    done({ type: "connected", socket: release() });
  };

  const secure = ({ context, serverName }: ClientSecurity): void => {
    onStep?.("tls");
    const { checked, sent } = serverNames(host, serverName);
    const secured = nodeTls().connect({
      socket: release(), // the TLS socket reports its errors from now on
      secureContext: context,
      ALPNProtocols: [isHttp1 ? "http/1.1" : "h2"],
      host: checked,
      ...(sent === undefined ? {} : { servername: sent }),
    });
    socket = watch(secured);
    secured.once("secureConnect", () =>
      isHttp1 || secured.alpnProtocol === "h2" ? succeed() : failWith(NO_PROTOCOL),
    );
  };

  const reachServer = (): void => {
    remote = "server";
    if (tls === undefined) succeed();
    else secure(tls);
  };

  const passProxy = (through: HttpProxy): void =>
    openTunnel(socket, through, { host, port }, (answer) => {
      if (answer.type === "open") reachServer();
      else if (answer.type === "refused") fail(`${proxyName} refused: ${answer.status}`);
      else fail(`${proxyName} did not respond as an HTTP proxy`);
    });

  const onConnected = (connected: Socket): void => {
    socket = watch(connected);
    cancelStep = () => socket.destroy();
    if (isBackground) socket.unref();
    if (proxy === undefined) return reachServer();
    onStep?.("proxy");
    passProxy(proxy);
  };

  let cancelStep = lookups.request(proxy?.host ?? host, (found) => {
    if (found.type === "failed") return onError(found.error);
    onStep?.("tcp");
    cancelStep = connectToAny(found.addresses, proxy?.port ?? port, (result) => {
      if (result.type === "failed") onError(result.error);
      else onConnected(result.socket);
    });
  });

  return () => {
    if (hasEnded) return;
    hasEnded = true;
    cancelStep();
  };
}

// Tunnelling through an HTTP proxy with the CONNECT method (RFC 9110, section 9.3.6).
// `http.request` cannot read the response. For this method, it takes an interim 1xx response for
// the final one, and rejects a 200 that has both Transfer-Encoding and Content-Length, although a
// client must ignore them.

export type ConnectAnswer =
  | { readonly type: "incomplete" }
  /** The tunnel is open. `rest` contains the bytes that have already arrived through it. */
  | { readonly type: "open"; readonly rest: Buffer }
  /** `status` is the code and reason of the proxy, such as "403 Forbidden". */
  | { readonly type: "refused"; readonly status: string }
  | { readonly type: "unreadable" };

/** Maximum size of the headers of a response, in bytes. */
export const ANSWER_MAX = 16_384;

const STATUS_LINE = /^HTTP\/1\.[01] ([1-5]\d\d)(?: (.*))?$/;
const REASON_MAX = 100;

/**
 * Requests a tunnel to `target` from the proxy on `socket`, and calls `done` with its response.
 * Bytes that have already arrived through the tunnel remain readable from `socket`. If the
 * connection closes before the response, `done` is not called, so the caller must watch the socket.
 */
export function openTunnel(
  socket: Socket,
  { authorization }: HttpProxy,
  target: { readonly host: string; readonly port: number },
  done: (answer: Exclude<ConnectAnswer, { type: "incomplete" }>) => void,
): void {
  const name = formatHostPort(target);
  const credentials =
    authorization === undefined ? "" : `Proxy-Authorization: ${authorization}\r\n`;
  socket.write(`CONNECT ${name} HTTP/1.1\r\nHost: ${name}\r\n${credentials}\r\n`);
  let bytes = Buffer.alloc(0);
  // A "data" listener would leave the socket flowing, or paused, for its next reader.
  socket.on("readable", function onReadable() {
    const chunk: Buffer | null = socket.read();
    if (chunk === null) return;
    bytes = Buffer.concat([bytes, chunk]);
    const answer = readConnectAnswer(bytes);
    if (answer.type === "incomplete") return;
    socket.off("readable", onReadable);
    if (answer.type === "open" && answer.rest.length > 0) socket.unshift(answer.rest);
    done(answer);
  });
}

/** Parses the proxy's response. `bytes` is everything received since the request was sent. */
export function readConnectAnswer(bytes: Buffer): ConnectAnswer {
  const head = bytes.toString("latin1", 0, ANSWER_MAX);
  for (let start = 0; ;) {
    const end = head.indexOf("\r\n\r\n", start);
    const [line = ""] = head.slice(start, end === -1 ? undefined : end).split("\r\n", 1);
    if (end === -1) {
      return head.length === ANSWER_MAX || !isStatusLineStart(line)
        ? { type: "unreadable" }
        : { type: "incomplete" };
    }
    const [, code, reason = ""] = STATUS_LINE.exec(line) ?? [];
    if (code === undefined) return { type: "unreadable" };
    start = end + 4;
    if (code.startsWith("1")) continue; // an interim response; the final one follows
    if (code.startsWith("2")) return { type: "open", rest: bytes.subarray(start) };
    const printable = reason.replaceAll(/[^\x20-\x7e]/g, "?").slice(0, REASON_MAX);
    return { type: "refused", status: `${code} ${printable}`.trim() };
  }
}

/**
 * Whether `line` could be the start of a status line. This detects, without a timeout, a server of
 * another protocol that sends a few bytes and then waits.
 */
function isStatusLineStart(line: string): boolean {
  const start = "HTTP/1.";
  return line.startsWith(start) || start.startsWith(line);
}
