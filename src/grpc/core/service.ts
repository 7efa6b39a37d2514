/**
 * The interface of services: methods with paths. Messages are encoded bytes, so the same methods
 * can run on our own server and on one of grpc-js.
 */
import type { Status } from "./status.ts";

/** A header or a trailer. The name is in lower case. If it ends in `-bin`, the value is base64. */
export type Field = readonly [name: string, value: string];

/**
 * One unary call, as its method sees it. Only the first call of `reply` or `fail` has an effect,
 * and none after the client has cancelled.
 */
export interface UnaryCall {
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
