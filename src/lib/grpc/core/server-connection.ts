/**
 * A server's gRPC connection, without a socket. It consumes received bytes, calls the methods, and
 * returns the bytes to send.
 */
import type { Block } from "../../http2/block.ts";
import { Http2Connection } from "../../http2/connection.ts";
import type { Allowance } from "../../http2/events.ts";
import type { Stream } from "../../http2/stream.ts";
import { type RequestHead, readRequestHead } from "./request-head.ts";
import type { ServerCall, ServerContext, ServerHttp } from "./server-call.ts";
import { ServerStreamCall } from "./server-stream.ts";
import { ServerUnary } from "./server-unary.ts";
import { ANONYMOUS_CALLER, type Caller, type Method, type Remote } from "./service.ts";
import { Status } from "./status.ts";

export interface ServerConnectionOptions extends Omit<ServerContext, "http" | "streaming"> {
  readonly methods: ReadonlyMap<string, Method>;
  /** @defaultValue nothing is known about the client */
  readonly remote?: Remote | undefined;
  /** Maximum number of concurrent calls on this connection. */
  readonly callsMax: number;
  /** How many of those may be streaming calls, whose duration the client controls. */
  readonly streamingMax?: number | undefined;
  /** @defaultValue limits that suit every client */
  readonly allowance?: Allowance | undefined;
  /**
   * Called when the client stops opening calls or the connection ends. `code` is an `ErrorCode`.
   */
  readonly onGoaway?: ((reason: string, code: number) => void) | undefined;
}

const ALLOWANCE: Allowance = { streamWindow: 1024 * 1024 };

const NOTHING = new Uint8Array(0);

export class ServerConnection {
  readonly http: ServerHttp;
  readonly #context: ServerContext;

  constructor(options: ServerConnectionOptions) {
    const { methods, callsMax: streamsMax, messageMax, budget, onOutput, onCallRefused } = options;
    const { allowance = ALLOWANCE } = options;
    let caller: Caller = options.remote ?? ANONYMOUS_CALLER;
    this.http = new Http2Connection<RequestHead, ServerCall>(
      {
        ...allowance,
        role: "server",
        streamsMax,
        interpret: (list) => {
          const head = readRequestHead(list, methods, caller);
          // Trailers have no fields here, and no caller.
          if (head.fields.length > 0) caller = head.caller;
          return head;
        },
      },
      {
        onBlock: (stream, block, isEnd) => this.#onBlock(stream, block, isEnd),
        onData: (stream, bytes, from, to, isEnd) => stream.call?.onData(bytes, from, to, isEnd),
        onLoss: (stream, loss) => stream.call?.onLoss(loss),
        onSent: (stream) => stream.call?.onSent(),
        onProof: () => undefined,
        onSettings: () => undefined,
        onGoaway: options.onGoaway ?? (() => undefined),
      },
    );
    const streaming = { open: 0, max: options.streamingMax ?? streamsMax };
    this.#context = { http: this.http, messageMax, budget, streaming, onOutput, onCallRefused };
  }

  /** Called once per second. */
  tick(): void {
    this.http.tick();
    for (const stream of this.http.streams.values()) {
      if (!stream.isReceiveEnded || stream.call?.isExpired) {
        stream.call?.onTick(this.http.ageOf(stream));
      }
    }
  }

  #onBlock(
    stream: Stream<ServerCall>,
    { isHead, meaning }: Block<RequestHead>,
    isEnd: boolean,
  ): void {
    if (isHead) stream.call = this.#callOf(stream, meaning);
    if (isEnd) stream.call?.onData(NOTHING, 0, 0, true);
  }

  #callOf(stream: Stream<ServerCall>, head: RequestHead): ServerCall {
    const { method, refusal } = head;
    if (method === undefined || refusal !== undefined) {
      return new ServerUnary(this.#context, stream, head, undefined);
    }
    if (!("open" in method)) return new ServerUnary(this.#context, stream, head, method);
    const { streaming } = this.#context;
    if (streaming.open < streaming.max) {
      return new ServerStreamCall(this.#context, stream, head, method);
    }
    const refused = {
      httpStatus: 200,
      code: Status.RESOURCE_EXHAUSTED,
      details: `${streaming.max} streaming calls are open on this connection, which is the maximum`,
    };
    return new ServerUnary(this.#context, stream, { ...head, refusal: refused }, undefined);
  }
}
