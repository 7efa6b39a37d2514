/**
 * The interface of services: methods with paths. Messages are encoded bytes, so the same methods
 * can run on our own server and on one of grpc-js.
 */
import type { Status } from "./status.ts";

/** A header or a trailer. The name is in lower case. If it ends in `-bin`, the value is base64. */
export type Field = readonly [name: string, value: string];

/** A client certificate that the server has verified. */
export interface ClientCertificate {
  /** The DNS and URI names among the subject alternative names. */
  readonly names: readonly string[];
  readonly commonName: string | undefined;
  /** SHA-256, in the format of `X509Certificate.fingerprint256`. */
  readonly fingerprint: string;
}

/** The other end of a connection. */
export interface Remote {
  readonly certificate?: ClientCertificate | undefined;
  /** The IP address, without a port. */
  readonly address?: string | undefined;
  /** Whether the connection uses TLS or comes from the loopback address. */
  readonly isPrivate: boolean;
}

/**
 * The credentials of a call. The user is cached for each such object, so a transport should reuse
 * it while a connection's credentials stay the same.
 */
export interface Caller extends Remote {
  /** The `authorization` header. It must never be logged. */
  readonly authorization?: string | undefined;
  /** The `tsoracle-user` header, which names the user for whom another node forwards the call. */
  readonly forwardedUser?: string | undefined;
  /** Set only in `TRUSTED_CALLER`. */
  readonly isTrusted?: true;
}

export const FORWARDED_USER_HEADER = "tsoracle-user";

/** The caller of calls from inside an application's cluster, to which no access rules apply. */
export const TRUSTED_CALLER: Caller = { isPrivate: true, isTrusted: true };

/** A caller about whom nothing is known. */
export const ANONYMOUS_CALLER: Caller = { isPrivate: false };

/**
 * One unary call, as its method sees it. Only the first call of `reply` or `fail` has an effect,
 * and none after the client has cancelled.
 */
export interface UnaryCall {
  readonly caller: Caller;
  /**
   * Whether the client still waits for a response. If not, work that has not begun can be skipped.
   */
  readonly isAwaited: boolean;
  /** `message` is copied before this returns. */
  reply(message: Uint8Array, trailers?: readonly Field[]): void;
  fail(code: Status, details: string, trailers?: readonly Field[]): void;
}

export interface UnaryMethod {
  /** `/package.Service/Method` */
  readonly path: string;
  /**
   * Must not throw. `request` is never overwritten, but may be a view that keeps a larger buffer in
   * memory.
   */
  handle(request: Uint8Array, call: UnaryCall): void;
}

/** One end of a streaming call, with any number of messages each way. */
export interface MessageStream {
  /**
   * Sends one message consisting of `parts`, which must not be modified afterwards. Returns false
   * if the message was queued because the peer reads too slowly. `onSent` then follows when the
   * queue is empty.
   */
  send(...parts: readonly Uint8Array[]): boolean;
  /**
   * Lets the peer send at most one more flow-control window. Messages that still arrive are
   * delivered.
   */
  pause(): void;
  resume(): void;
}

/** Events of a streaming call. The functions must not throw. */
export interface StreamEvents {
  /** `message` is never overwritten, but may be a view that keeps a larger buffer in memory. */
  onMessage(message: Uint8Array): void;
  onSent(): void;
}

/** The server's end of a streaming call. */
export interface ServerStream extends MessageStream {
  readonly headers: readonly Field[];
  /** Ends the call, after all messages that were sent. */
  end(code: Status, details: string, trailers?: readonly Field[]): void;
}

export interface ServerStreamEvents extends StreamEvents {
  /** Called when the client has finished sending messages. */
  onHalfClosed(): void;
  /** Called when the call has ended for any reason other than `end`. */
  onLost(reason: string): void;
}

export interface StreamMethod {
  readonly path: string;
  /** Must not throw. */
  open(stream: ServerStream): ServerStreamEvents;
}

export type Method = UnaryMethod | StreamMethod;
