import type { Http2Connection } from "../../http2/connection.ts";
import type { Loss } from "../../http2/events.ts";
import type { ReceiveBudget } from "./message-reader.ts";
import type { RequestHead } from "./request-head.ts";
import type { Status } from "./status.ts";

/** A unary or streaming call, as the connection sees it. */
export interface ServerCall {
  /**
   * A call that arrived after its deadline is answered at the next tick, by which time its client
   * has normally cancelled it. nghttp2 ends a connection after many responses to cancelled calls.
   */
  readonly isExpired?: boolean;
  onData(bytes: Uint8Array, from: number, to: number, isEnd: boolean): void;
  onSent(): void;
  onLoss(loss: Loss): void;
  /** Called once per second until the request has ended. `age` is in seconds. */
  onTick(age: number): void;
}

export type ServerHttp = Http2Connection<RequestHead, ServerCall>;

/** The parts of a connection that a call uses. */
export interface ServerContext {
  readonly http: ServerHttp;
  /** Maximum size of a request message, in bytes. */
  readonly messageMax: number;
  readonly budget: ReceiveBudget;
  /** Streaming calls of this connection. */
  readonly streaming: { open: number; readonly max: number };
  /**
   * Called when a call is rejected before it reaches its method. `path` is `undefined` if there is
   * no such method.
   */
  readonly onCallRefused?: ((path: string | undefined, code: Status) => void) | undefined;
  /** Called when there are bytes to `take` that did not result from received bytes. */
  readonly onOutput: () => void;
}
