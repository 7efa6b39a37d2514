/** The server's end of a streaming call, with any number of messages each way. */
import type { Loss } from "../../http2/events.ts";
import type { Stream } from "../../http2/stream.ts";
import { RESPONSE_HEAD, trailersOf } from "./frames.ts";
import { MessagePipe } from "./message-pipe.ts";
import { ACCEPT_ENCODING, type RequestHead } from "./request-head.ts";
import type { ServerCall, ServerContext } from "./server-call.ts";
import type { Field, ServerStream, ServerStreamEvents, StreamMethod } from "./service.ts";
import { Status } from "./status.ts";

export class ServerStreamCall implements ServerCall, ServerStream {
  readonly headers: readonly Field[];
  readonly #context: ServerContext;
  readonly #stream: Stream<ServerCall>;
  readonly #pipe: MessagePipe<RequestHead, ServerCall>;
  readonly #events: ServerStreamEvents;
  #hasEnded = false;

  constructor(
    context: ServerContext,
    stream: Stream<ServerCall>,
    head: RequestHead,
    method: StreamMethod,
  ) {
    const { http, messageMax, budget } = context;
    this.headers = head.fields;
    this.#context = context;
    context.streaming.open += 1;
    this.#stream = stream;
    const options = { messageMax, budget, decompress: head.decompress, encoding: head.encoding };
    this.#pipe = new MessagePipe(http, stream, options, (message) => {
      if (!this.#hasEnded) this.#events.onMessage(message);
    });
    http.sendBlock(stream, RESPONSE_HEAD, false);
    this.#events = method.open(this);
  }

  onData(bytes: Uint8Array, from: number, to: number, isEnd: boolean): void {
    // Let the client send the rest, because it may not read the end of the call until then.
    if (this.#hasEnded) return this.#context.http.use(this.#stream, to - from);
    const problem = this.#pipe.receive(bytes, from, to);
    if (problem !== undefined) {
      this.#break(problem.code, problem.details);
    } else if (isEnd && this.#pipe.hasPartialMessage) {
      this.#break(Status.INTERNAL, "the request ended within a message");
    } else if (isEnd && !this.#hasEnded) {
      this.#events.onHalfClosed();
    }
  }

  send(...parts: readonly Uint8Array[]): boolean {
    if (this.#hasEnded) return true;
    const hasLeft = this.#pipe.send(parts);
    this.#context.onOutput();
    return hasLeft;
  }

  end(code: Status, details: string, trailers?: readonly Field[]): void {
    if (this.#hasEnded) return;
    this.#close();
    this.#context.http.sendBlock(this.#stream, trailersOf(code, details, trailers), true);
    this.#context.onOutput();
  }

  pause(): void {
    this.#pipe.pause();
  }

  resume(): void {
    if (!this.#hasEnded) this.#pipe.resume();
    this.#context.onOutput();
  }

  onSent(): void {
    if (!this.#hasEnded) this.#events.onSent();
  }

  onLoss({ reason }: Loss): void {
    if (this.#hasEnded) return;
    this.#close();
    this.#events.onLost(reason);
  }

  onTick(): void {}

  /** Ends the call because the request is malformed. */
  #break(code: Status, details: string): void {
    this.end(code, details, code === Status.UNIMPLEMENTED ? [ACCEPT_ENCODING] : undefined);
    this.#events.onLost(details);
  }

  #close(): void {
    this.#hasEnded = true;
    this.#context.streaming.open -= 1;
    this.#pipe.close();
  }
}
