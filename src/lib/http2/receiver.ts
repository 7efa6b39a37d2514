/** Flow control for what the peer sends, on the connection and on each stream (RFC 9113, 5.2). */
import { ConnectionFault, ErrorCode, FrameType, WINDOW_INITIAL } from "./codes.ts";
import type { Output } from "./output.ts";
import type { Stream } from "./stream.ts";

/**
 * The receive window of the entire connection, in bytes. It is widened as data arrives, even before
 * the data is consumed, because the streams' windows limit how much is buffered.
 */
const CONNECTION_WINDOW = 4 * 1024 * 1024;

export class Receiver {
  readonly #out: Output;
  readonly #streamWindow: number;
  /** Bytes to announce with the next WINDOW_UPDATE. */
  #owed = CONNECTION_WINDOW - WINDOW_INITIAL;

  constructor(out: Output, streamWindow: number) {
    this.#out = out;
    this.#streamWindow = streamWindow;
  }

  /** Counts a DATA frame against the connection's window, even if its stream is closed. */
  count(length: number): void {
    this.#owed += length;
    if (this.#owed >= CONNECTION_WINDOW / 2) this.widen();
  }

  /** Counts a DATA frame against the window of its stream. */
  countOn(stream: Stream<unknown>, length: number): void {
    stream.receiveWindow -= length;
    if (stream.receiveWindow < 0) {
      throw new ConnectionFault(
        ErrorCode.FLOW_CONTROL_ERROR,
        "more DATA than the stream's window allows",
      );
    }
  }

  /** Marks `length` bytes of `stream` as consumed, so that the peer may send that many more. */
  use(stream: Stream<unknown>, length: number): void {
    stream.owed += length;
    if (stream.isReceiveEnded || stream.owed < this.#streamWindow / 2) return;
    this.#write(stream.id, stream.owed);
    stream.receiveWindow += stream.owed;
    stream.owed = 0;
  }

  /** Widens the connection's window by `#owed`. */
  widen(): void {
    this.#write(0, this.#owed);
    this.#owed = 0;
  }

  #write(stream: number, increment: number): void {
    this.#out.frame(4, FrameType.WINDOW_UPDATE, 0, stream);
    this.#out.uint32(increment);
  }
}
