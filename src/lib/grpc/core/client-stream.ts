/** The client's end of a streaming call, with any number of messages each way. */
import type { Block } from "../../http2/block.ts";
import { ErrorCode } from "../../http2/codes.ts";
import type { Loss } from "../../http2/events.ts";
import type { Stream } from "../../http2/stream.ts";
import {
  type CallEnd,
  type ClientCall,
  type ClientHttp,
  endOf,
  endOfLoss,
  lost,
  problemOf,
  unreadable,
} from "./client-call.ts";
import { MessagePipe } from "./message-pipe.ts";
import type { ReceiveBudget } from "./message-reader.ts";
import type { ResponseHead } from "./response-head.ts";
import type { MessageStream, StreamEvents } from "./service.ts";
import { Status } from "./status.ts";

export interface ClientStreamEvents extends StreamEvents {
  /** Called when the call has ended for any reason other than `cancel`. */
  onEnd(end: CallEnd): void;
}

export interface ClientStream extends MessageStream {
  /** Signals to the server that no more messages follow. */
  halfClose(): void;
  /** Ends the call. No events follow. */
  cancel(): void;
}

export interface ClientStreamOptions {
  readonly messageMax: number;
  readonly budget: ReceiveBudget;
  readonly onOutput: () => void;
  /** The call was cancelled, possibly before it had a stream. */
  readonly onCancel: (call: ClientCall) => void;
}

export class ClientStreamCall implements ClientCall, ClientStream {
  readonly #http: ClientHttp;
  readonly #head: Uint8Array;
  readonly #events: ClientStreamEvents;
  readonly #options: ClientStreamOptions;
  #stream: Stream<ClientCall> | undefined;
  /** Set once `#queued` has been sent, so that later messages cannot overtake it. */
  #pipe: MessagePipe<ResponseHead, ClientCall> | undefined;
  /** Messages that were sent before the call had a stream. */
  #queued: (readonly Uint8Array[])[] = [];
  #isHalfClosed = false;
  #isPaused = false;
  #hasEnded = false;

  constructor(
    http: ClientHttp,
    head: Uint8Array,
    events: ClientStreamEvents,
    options: ClientStreamOptions,
  ) {
    this.#http = http;
    this.#head = head;
    this.#events = events;
    this.#options = options;
  }

  start(stream: Stream<ClientCall>): void {
    this.#stream = stream;
    stream.call = this;
    this.#http.sendBlock(stream, this.#head, false);
    const pipe = this.#newPipe(stream, undefined);
    const queued = this.#queued;
    this.#queued = [];
    for (const message of queued) pipe.send(message);
    this.#pipe = pipe;
    if (this.#isHalfClosed) this.#http.sendData(stream, [], true);
    else if (queued.length > 0 && stream.unsent === undefined) this.#events.onSent();
  }

  send(...parts: readonly Uint8Array[]): boolean {
    if (this.#hasEnded || this.#isHalfClosed) return true;
    if (this.#pipe === undefined) {
      this.#queued.push(parts);
      return false;
    }
    const hasLeft = this.#pipe.send(parts);
    this.#options.onOutput();
    return hasLeft;
  }

  halfClose(): void {
    if (this.#hasEnded || this.#isHalfClosed) return;
    this.#isHalfClosed = true;
    if (this.#stream !== undefined) this.#http.sendData(this.#stream, [], true);
    this.#options.onOutput();
  }

  cancel(): void {
    if (this.#hasEnded) return;
    this.#close();
    if (this.#stream !== undefined) this.#http.reset(this.#stream, ErrorCode.CANCEL);
    this.#options.onCancel(this);
    this.#options.onOutput();
  }

  pause(): void {
    this.#isPaused = true;
    this.#pipe?.pause();
  }

  resume(): void {
    this.#isPaused = false;
    if (!this.#hasEnded) this.#pipe?.resume();
    this.#options.onOutput();
  }

  onBlock({ meaning, isHead }: Block<ResponseHead>, isEnd: boolean): void {
    const problem = isHead ? problemOf(meaning) : undefined;
    if (problem !== undefined) return this.#break(problem);
    // The first pipe was created before the encoding of the response was known.
    if (isHead && meaning.encoding !== "identity" && this.#stream !== undefined) {
      this.#pipe = this.#newPipe(this.#stream, meaning);
    }
    if (!isEnd) return;
    const isCut = meaning.code === Status.OK && this.#pipe?.hasPartialMessage === true;
    this.#end(isCut ? lost("the response ended within a message", true) : endOf(meaning));
  }

  onData(bytes: Uint8Array, from: number, to: number, isEnd: boolean): void {
    const problem = this.#pipe?.receive(bytes, from, to);
    if (problem !== undefined) this.#break(unreadable(problem));
    else if (isEnd) this.#end(lost("the response ended without a status"));
  }

  onSent(): void {
    if (!this.#hasEnded && this.#pipe !== undefined) this.#events.onSent();
  }

  onLoss(loss: Loss): void {
    this.#end(endOfLoss(loss));
  }

  #newPipe(
    stream: Stream<ClientCall>,
    head: ResponseHead | undefined,
  ): MessagePipe<ResponseHead, ClientCall> {
    const { messageMax, budget } = this.#options;
    const options = {
      messageMax,
      budget,
      decompress: head?.decompress,
      encoding: head?.encoding ?? "identity",
    };
    const pipe = new MessagePipe(this.#http, stream, options, (message) => {
      if (!this.#hasEnded) this.#events.onMessage(message);
    });
    if (this.#isPaused) pipe.pause();
    return pipe;
  }

  /** Ends the call because the response is malformed. */
  #break(end: CallEnd): void {
    if (this.#stream !== undefined) this.#http.reset(this.#stream, ErrorCode.CANCEL);
    this.#end(end);
  }

  #end(end: CallEnd): void {
    if (this.#hasEnded) return;
    this.#close();
    this.#events.onEnd(end);
  }

  #close(): void {
    this.#hasEnded = true;
    this.#queued = [];
    this.#pipe?.close();
  }
}
