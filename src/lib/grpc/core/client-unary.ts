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
import { sendMessage } from "./frames.ts";
import { lengthAt, MessageReader, PREFIX_BYTES, type ReceiveBudget } from "./message-reader.ts";
import type { ResponseHead } from "./response-head.ts";
import { Status } from "./status.ts";

/** `message` is valid until this returns. It is `undefined` unless the status is OK. */
export type OnAnswer = (end: CallEnd, message: Uint8Array | undefined) => void;

/** The client's end of a unary call: one message each way. */
export class ClientUnary implements ClientCall {
  readonly #http: ClientHttp;
  readonly #head: Uint8Array;
  readonly #request: Uint8Array;
  readonly #messageMax: number;
  readonly #budget: ReceiveBudget;
  /** Cleared when the call ends, so that everything it references can be garbage-collected. */
  #onAnswer: OnAnswer | undefined;
  #stream: Stream<ClientCall> | undefined;
  #response: ResponseHead | undefined;
  #reader: MessageReader | undefined;
  #message: Uint8Array | undefined;

  constructor(
    http: ClientHttp,
    head: Uint8Array,
    request: Uint8Array,
    onAnswer: OnAnswer,
    messageMax: number,
    budget: ReceiveBudget,
  ) {
    this.#http = http;
    this.#head = head;
    this.#request = request;
    this.#onAnswer = onAnswer;
    this.#messageMax = messageMax;
    this.#budget = budget;
  }

  start(stream: Stream<ClientCall>): void {
    this.#stream = stream;
    stream.call = this;
    this.#http.sendBlock(stream, this.#head, false);
    sendMessage(this.#http, stream, this.#request, true);
  }

  cancel(): void {
    this.#onAnswer = undefined;
    this.#reader?.close();
    if (this.#stream !== undefined) this.#http.reset(this.#stream, ErrorCode.CANCEL);
  }

  onBlock({ meaning, isHead }: Block<ResponseHead>, isEnd: boolean): void {
    if (isHead) {
      this.#response = meaning;
      const problem = problemOf(meaning);
      if (problem !== undefined) return this.#break(problem);
    }
    if (isEnd) this.#end(endOf(meaning));
  }

  onData(bytes: Uint8Array, from: number, to: number, isEnd: boolean): void {
    // Fast path: one DATA frame with exactly one uncompressed message.
    const { decompress, encoding = "identity" } = this.#response ?? {};
    const mayBeComplete =
      this.#reader === undefined &&
      this.#message === undefined &&
      to - from >= PREFIX_BYTES &&
      bytes[from] === 0;
    if (
      mayBeComplete &&
      lengthAt(bytes, from) === to - from - PREFIX_BYTES &&
      to - from <= this.#messageMax
    ) {
      this.#message = bytes.slice(from + PREFIX_BYTES, to);
    } else {
      this.#reader ??= new MessageReader({
        messageMax: this.#messageMax,
        budget: this.#budget,
        decompress,
        encoding,
      });
      let count = this.#message === undefined ? 0 : 1;
      const problem = this.#reader.read(bytes, from, to, (message) => {
        count += 1;
        this.#message = message.slice();
      });
      if (problem !== undefined) return this.#break(unreadable(problem));
      if (count > 1) return this.#break(lost("the response has two messages", true));
    }
    if (this.#stream !== undefined) this.#http.use(this.#stream, to - from);
    if (isEnd) this.#end(lost("the response ended without a status"));
  }

  onSent(): void {}

  onLoss(loss: Loss): void {
    this.#end(endOfLoss(loss));
  }

  /** Ends the call because the response is malformed. */
  #break(end: CallEnd): void {
    if (this.#stream !== undefined) this.#http.reset(this.#stream, ErrorCode.CANCEL);
    this.#end(end);
  }

  #end(end: CallEnd): void {
    const onAnswer = this.#onAnswer;
    this.#onAnswer = undefined;
    const isCut = this.#reader?.hasPartialMessage === true;
    this.#reader?.close();
    if (end.type !== "status" || end.code !== Status.OK) {
      onAnswer?.(end, undefined);
    } else if (isCut || this.#message === undefined) {
      onAnswer?.(
        lost(isCut ? "the response ended within a message" : "the response has no message", true),
        undefined,
      );
    } else {
      onAnswer?.(end, this.#message);
    }
  }
}
