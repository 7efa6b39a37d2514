import type { Loss } from "../../http2/events.ts";
import type { Stream } from "../../http2/stream.ts";
import { withFiller } from "./filler.ts";
import { OK_TRAILERS, RESPONSE_HEAD, sendMessage, statusOnly, trailersOf } from "./frames.ts";
import { lengthAt, MessageReader, OVERLOADED, PREFIX_BYTES } from "./message-reader.ts";
import { ACCEPT_ENCODING, type RequestHead } from "./request-head.ts";
import type { ServerCall, ServerContext } from "./server-call.ts";
import type { Caller, Field, UnaryCall, UnaryMethod } from "./service.ts";
import { Status } from "./status.ts";

/** Seconds within which a request must arrive completely. */
const REQUEST_TICKS = 30;

/** The server's end of a unary call, and of any call that is refused before it reaches a method. */
export class ServerUnary implements ServerCall, UnaryCall {
  readonly #context: ServerContext;
  readonly #stream: Stream<ServerCall>;
  readonly #head: RequestHead;
  readonly #method: UnaryMethod | undefined;
  #reader: MessageReader | undefined;
  /**
   * The message, if it arrived before the end of the request. The method must wait for the end: a
   * second message would make the request invalid.
   */
  #pending: Uint8Array | undefined;
  /** Bytes of `#pending` that are reserved in the budget. */
  #reserved = 0;
  /**
   * `lost`: the client has cancelled, but the method is still working. `ended`: a response is
   * no longer needed.
   */
  #state: "receiving" | "working" | "lost" | "ended" = "receiving";

  /** `method` is undefined if `head` has a refusal. */
  constructor(
    context: ServerContext,
    stream: Stream<ServerCall>,
    head: RequestHead,
    method: UnaryMethod | undefined,
  ) {
    this.#context = context;
    this.#stream = stream;
    this.#head = head;
    this.#method = method;
    // A refusal with status 200 answers a valid gRPC request, whose client may wait for it before
    // ending the request. Any other refusal is sent when the request has ended.
    if (this.isExpired) context.onCallRefused?.(head.method?.path, Status.DEADLINE_EXCEEDED);
    else if (head.refusal?.httpStatus === 200) this.#refuseHead();
  }

  get isExpired(): boolean {
    return this.#head.refusal?.code === Status.DEADLINE_EXCEEDED;
  }

  get caller(): Caller {
    return this.#head.caller;
  }

  get isAwaited(): boolean {
    return this.#state === "working";
  }

  onData(bytes: Uint8Array, from: number, to: number, isEnd: boolean): void {
    if (this.#state !== "receiving") return;
    const { refusal } = this.#head;
    if (refusal !== undefined) {
      this.#context.http.use(this.#stream, to - from);
      if (isEnd && !this.isExpired) this.#refuseHead();
      return;
    }
    // Fast path: one DATA frame with exactly one uncompressed message.
    const mayBeComplete =
      isEnd && this.#reader === undefined && bytes[from] === 0 && to - from >= PREFIX_BYTES;
    const { messageMax } = this.#context;
    if (
      mayBeComplete &&
      lengthAt(bytes, from) === to - from - PREFIX_BYTES &&
      to - from - PREFIX_BYTES <= messageMax
    ) {
      // `use` is unnecessary, because the client sends nothing more on this stream.
      return this.#handle(bytes.subarray(from + PREFIX_BYTES, to));
    }
    this.#read(bytes, from, to, isEnd);
  }

  reply(message: Uint8Array, trailers?: readonly Field[]): void {
    if (!this.#end()) return;
    const { http } = this.#context;
    http.sendBlock(this.#stream, RESPONSE_HEAD, false);
    sendMessage(http, this.#stream, this.#head.needsFiller ? withFiller(message) : message, false);
    http.sendBlock(
      this.#stream,
      trailers === undefined ? OK_TRAILERS : trailersOf(Status.OK, "", trailers),
      true,
    );
    this.#context.onOutput();
  }

  fail(code: Status, details: string, trailers?: readonly Field[]): void {
    if (!this.#end()) return;
    // A client that keeps exceeding a limit is throttled.
    if (code === Status.RESOURCE_EXHAUSTED) this.#context.http.controls += 1;
    this.#context.http.sendBlock(this.#stream, statusOnly(200, code, details, trailers), true);
    this.#context.onOutput();
  }

  /** Refuses a request before it has reached a method. */
  #refuse(code: Status, details: string, trailers?: readonly Field[]): void {
    this.#release();
    this.#context.onCallRefused?.(this.#method?.path, code);
    this.fail(code, details, trailers);
  }

  onSent(): void {}

  onTick(age: number): void {
    if (this.isExpired) {
      this.#refuseHead();
    } else if (age >= REQUEST_TICKS) {
      this.#refuse(
        Status.DEADLINE_EXCEEDED,
        `the end of the request did not arrive within ${REQUEST_TICKS} s`,
      );
    }
  }

  onLoss(_: Loss): void {
    this.#release();
    if (this.#state !== "working") {
      this.#state = "ended";
      return;
    }
    this.#state = "lost";
    this.#context.http.lingering += 1;
  }

  #read(bytes: Uint8Array, from: number, to: number, isEnd: boolean): void {
    const { messageMax, budget } = this.#context;
    this.#reader ??= new MessageReader({
      messageMax,
      budget,
      decompress: this.#head.decompress,
      encoding: this.#head.encoding,
    });
    let count = this.#pending === undefined ? 0 : 1;
    const problem = this.#reader.read(bytes, from, to, (message) => {
      count += 1;
      this.#pending = message.slice();
    });
    this.#context.http.use(this.#stream, to - from);
    if (problem !== undefined) {
      return this.#refuse(
        problem.code,
        problem.details,
        problem.code === Status.UNIMPLEMENTED ? [ACCEPT_ENCODING] : undefined,
      );
    }
    if (count > 1) {
      return this.#refuse(
        Status.UNIMPLEMENTED,
        "the method accepts one message, and the request has two",
      );
    }
    if (!isEnd) {
      if (!this.#reservePending()) this.#refuse(OVERLOADED.code, OVERLOADED.details);
      return;
    }
    if (this.#reader.hasPartialMessage) {
      return this.#refuse(Status.INTERNAL, "the request ended within a message");
    }
    if (this.#pending === undefined) {
      return this.#refuse(
        Status.UNIMPLEMENTED,
        "the method needs a message, and the request has none",
      );
    }
    this.#handle(this.#pending);
  }

  #handle(request: Uint8Array): void {
    this.#state = "working";
    if (this.#reader !== undefined) this.#release();
    this.#method?.handle(request, this);
  }

  /** Reserves budget for `#pending`. Returns false if there is not enough left. */
  #reservePending(): boolean {
    const length = this.#pending?.length ?? 0;
    if (this.#reserved === length) return true;
    if (!this.#context.budget.take(length)) return false;
    this.#reserved = length;
    return true;
  }

  /** Frees the buffers of the request. */
  #release(): void {
    this.#reader?.close();
    this.#pending = undefined;
    this.#context.budget.used -= this.#reserved;
    this.#reserved = 0;
  }

  #refuseHead(): void {
    const { refusal, method } = this.#head;
    if (refusal === undefined || !this.#end()) return;
    const { httpStatus, code, details, trailers } = refusal;
    if (!this.isExpired) this.#context.onCallRefused?.(method?.path, code);
    const block = statusOnly(httpStatus, code, details, trailers);
    this.#context.http.sendBlock(this.#stream, block, true);
    if (this.isExpired) this.#context.onOutput();
  }

  /** Ends the call. Returns whether the client was still waiting for a response. */
  #end(): boolean {
    if (this.#state === "lost") this.#context.http.lingering -= 1;
    const needsResponse = this.#state === "receiving" || this.#state === "working";
    this.#state = "ended";
    return needsResponse;
  }
}
