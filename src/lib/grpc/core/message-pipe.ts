import type { Http2Connection } from "../../http2/connection.ts";
import type { Stream } from "../../http2/stream.ts";
import { sendParts } from "./frames.ts";
import { MessageReader, type ReaderOptions, type Unreadable } from "./message-reader.ts";

/** Sends and receives the messages of a streaming call, on the client and on the server. */
export class MessagePipe<Meaning, Call> {
  readonly #http: Http2Connection<Meaning, Call>;
  readonly #stream: Stream<Call>;
  readonly #onMessage: (message: Uint8Array) => void;
  readonly #reader: MessageReader;
  #isPaused = false;
  /**
   * The number of bytes that arrived during the pause. They are returned to the peer's flow-control
   * window only on `resume`.
   */
  #unused = 0;

  constructor(
    http: Http2Connection<Meaning, Call>,
    stream: Stream<Call>,
    options: ReaderOptions,
    onMessage: (message: Uint8Array) => void,
  ) {
    this.#http = http;
    this.#stream = stream;
    this.#onMessage = onMessage;
    this.#reader = new MessageReader(options);
  }

  /** Whether a message has begun to arrive, but is not complete. */
  get hasPartialMessage(): boolean {
    return this.#reader.hasPartialMessage;
  }

  /** Returns an error if a message cannot be read, after which `close` must be called. */
  receive(bytes: Uint8Array, from: number, to: number): Unreadable | undefined {
    const problem = this.#reader.read(bytes, from, to, this.#onMessage);
    if (this.#isPaused) this.#unused += to - from;
    else this.#http.use(this.#stream, to - from);
    return problem;
  }

  /** Returns whether the message has been written already. If not, it is queued. */
  send(parts: readonly Uint8Array[]): boolean {
    return sendParts(this.#http, this.#stream, parts);
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#http.use(this.#stream, this.#unused);
    this.#unused = 0;
  }

  close(): void {
    this.#reader.close();
  }
}
