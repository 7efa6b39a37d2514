/**
 * A client's gRPC connection, without a socket. Its input is calls and received bytes; its output
 * is responses and bytes to send.
 */
import { ErrorCode } from "../../http2/codes.ts";
import { Http2Connection } from "../../http2/connection.ts";
import type { Allowance } from "../../http2/events.ts";
import type { ClientCall, ClientHttp } from "./client-call.ts";
import { type ClientStream, ClientStreamCall, type ClientStreamEvents } from "./client-stream.ts";
import { ClientUnary, type OnAnswer } from "./client-unary.ts";
import { ReceiveBudget } from "./message-reader.ts";
import { readResponseHead } from "./response-head.ts";

export interface ClientConnectionOptions {
  /** Maximum size of a response message, in bytes. */
  readonly messageMax: number;
  /** @defaultValue limits that suit every server */
  readonly allowance?: Allowance | undefined;
  /** Called when there are bytes to `take` that did not result from `receive`. */
  readonly onOutput: () => void;
  /** Called when the server's settings have arrived, so that calls can be made. */
  readonly onReady: () => void;
  /**
   * Called when the server stops accepting calls. Calls in progress continue or fail right after.
   */
  readonly onGoaway: (reason: string, code: number) => void;
  /** Called when the server has acknowledged a PING. */
  readonly onProof: () => void;
}

const ALLOWANCE: Allowance = { streamWindow: 1024 * 1024 };
/** Maximum size of the buffers for all incomplete messages together, in bytes. */
const INCOMPLETE_MESSAGES_MAX = 64 * 1024 * 1024;

export class ClientConnection {
  readonly http: ClientHttp;
  readonly #options: ClientConnectionOptions;
  readonly budget = new ReceiveBudget(INCOMPLETE_MESSAGES_MAX);
  /** Calls that exceed the server's limit of concurrent streams, oldest first. */
  readonly #waiting = new Set<ClientCall>();

  constructor(options: ClientConnectionOptions) {
    this.#options = options;
    this.http = new Http2Connection(
      {
        ...(options.allowance ?? ALLOWANCE),
        role: "client",
        streamsMax: 0,
        interpret: readResponseHead,
      },
      {
        onBlock: (stream, block, isEnd) => stream.call?.onBlock(block, isEnd),
        onData: (stream, bytes, from, to, isEnd) => stream.call?.onData(bytes, from, to, isEnd),
        onLoss: (stream, loss) => {
          stream.call?.onLoss(loss);
          this.#startWaiting();
        },
        onSent: (stream) => stream.call?.onSent(),
        onProof: () => options.onProof(),
        onSettings: () => options.onReady(),
        onGoaway: (reason, code) => {
          options.onGoaway(reason, code);
          this.#refuseWaiting(reason);
        },
      },
    );
  }

  /** Number of calls in progress, including those that wait for a stream. */
  get calls(): number {
    return this.http.streams.size + this.#waiting.size;
  }

  receive(bytes: Uint8Array): void {
    this.http.receive(bytes);
    this.#startWaiting();
  }

  /** Fails all calls after the socket has closed. */
  lose(reason: string): void {
    this.http.lose(ErrorCode.CANCEL, reason);
    this.#refuseWaiting(reason);
  }

  /**
   * Makes a unary call. `head` is from `requestBlock`. Returns a function that cancels the call;
   * `onAnswer` is not called after that.
   */
  call(head: Uint8Array, request: Uint8Array, onAnswer: OnAnswer): () => void {
    const call = new ClientUnary(
      this.http,
      head,
      request,
      onAnswer,
      this.#options.messageMax,
      this.budget,
    );
    this.#start(call);
    return () => {
      if (!this.#waiting.delete(call)) call.cancel();
      this.#onOutput();
    };
  }

  /** Begins a streaming call, with any number of messages each way. */
  stream(head: Uint8Array, events: ClientStreamEvents): ClientStream {
    const call = new ClientStreamCall(this.http, head, events, {
      messageMax: this.#options.messageMax,
      budget: this.budget,
      onOutput: () => this.#onOutput(),
      onCancel: (cancelled) => this.#waiting.delete(cancelled),
    });
    this.#start(call);
    return call;
  }

  #start(call: ClientCall): void {
    if (this.#waiting.size === 0 && this.http.canOpen) this.#open(call);
    else this.#waiting.add(call);
    this.#options.onOutput();
  }

  /** Handles new output or a cancelled call, which makes room for a waiting one. */
  #onOutput(): void {
    this.#startWaiting();
    this.#options.onOutput();
  }

  #startWaiting(): void {
    for (const call of this.#waiting) {
      if (!this.http.canOpen) return;
      this.#waiting.delete(call);
      this.#open(call);
    }
  }

  #open(call: ClientCall): void {
    call.start(this.http.open());
  }

  #refuseWaiting(reason: string): void {
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const call of waiting) {
      call.onLoss({ code: ErrorCode.REFUSED_STREAM, isUnprocessed: true, reason });
    }
  }
}
