import { ClientSocket } from "../../../src/lib/grpc/client-socket.ts";
import type { CallEnd } from "../../../src/lib/grpc/core/client-call.ts";
import type { ClientStream } from "../../../src/lib/grpc/core/client-stream.ts";
import { requestBlock } from "../../../src/lib/grpc/core/request-block.ts";
import type { Field } from "../../../src/lib/grpc/core/service.ts";
import { type Dialled, dial } from "../../../src/lib/net/dial.ts";
import { type ClientTls, clientSecurity } from "../../../src/lib/net/tls.ts";
import { STREAM, UNARY } from "./grpc-peers.ts";

const MESSAGE_MAX = 4 * 1024 * 1024;
/** A timeout that no test reaches. */
const NEVER_MS = 3_600_000;

interface CallOptions {
  readonly path?: string;
  readonly metadata?: readonly Field[];
}

interface Answer {
  readonly end: CallEnd;
  readonly message: Buffer | undefined;
}

interface OpenCall {
  readonly stream: ClientStream;
  /** The messages received so far. */
  readonly messages: readonly Buffer[];
  readonly ended: Promise<CallEnd>;
  /** Waits for the next message. */
  next(): Promise<Buffer>;
}

/** Wraps a `ClientSocket` on a dedicated connection, and exposes its events as promises. */
export class Caller {
  readonly socket: ClientSocket;
  /** Resolves with the reason when the connection stops accepting calls. */
  readonly gone: Promise<string>;
  readonly closed: Promise<void>;
  readonly #authority: string;
  readonly #isSecure: boolean;

  private constructor(connected: Dialled, port: number, isSecure: boolean) {
    if (connected.type === "failed") throw new Error(connected.details);
    const gone = Promise.withResolvers<string>();
    const closed = Promise.withResolvers<void>();
    this.socket = new ClientSocket(connected.socket, {
      messageMax: MESSAGE_MAX,
      keepaliveMs: NEVER_MS,
      keepaliveTimeoutMs: NEVER_MS,
      idleMs: NEVER_MS,
      onReady: () => undefined,
      onGone: gone.resolve,
      onClosed: closed.resolve,
    });
    this.gone = gone.promise;
    this.closed = closed.promise;
    this.#authority = `127.0.0.1:${port}`;
    this.#isSecure = isSecure;
  }

  static connect(port: number, tls?: ClientTls): Promise<Caller> {
    const security = tls === undefined ? undefined : clientSecurity(tls);
    return new Promise((resolve, reject) => {
      dial({ host: "127.0.0.1", port, tls: security, proxy: undefined }, (connected) => {
        try {
          resolve(new Caller(connected, port, tls !== undefined));
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  head({ path = UNARY, metadata = [] }: CallOptions = {}): Uint8Array {
    return requestBlock({
      isSecure: this.#isSecure,
      authority: this.#authority,
      path,
      userAgent: "test",
      metadata,
    });
  }

  unary(request: Uint8Array, options?: CallOptions): Promise<Answer> {
    return new Promise((resolve) => {
      this.socket.call(this.head(options), request, (end, message) =>
        resolve({ end, message: message === undefined ? undefined : Buffer.from(message) }),
      );
    });
  }

  open({
    path = STREAM,
    metadata = [],
    onSent = () => undefined,
  }: CallOptions & { readonly onSent?: () => void } = {}): OpenCall {
    const messages: Buffer[] = [];
    const ended = Promise.withResolvers<CallEnd>();
    let next = Promise.withResolvers<Buffer>();
    const onMessage = (octets: Uint8Array): void => {
      const message = Buffer.from(octets);
      messages.push(message);
      next.resolve(message);
      next = Promise.withResolvers();
    };
    const stream = this.socket.stream(this.head({ path, metadata }), {
      onMessage,
      onSent,
      onEnd: ended.resolve,
    });
    return { stream, messages, ended: ended.promise, next: () => next.promise };
  }
}
