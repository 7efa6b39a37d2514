/**
 * Sends the data of streams as flow control allows (RFC 9113, 5.2). It also limits how many small
 * DATA frames the peer has not read: some peers close the connection if there are too many.
 */

import { lengthOf, type Pieces } from "../base/encoding/pieces.ts";
import { invariant } from "../base/invariant.ts";
import {
  ConnectionFault,
  ErrorCode,
  Flag,
  FRAME_MAX,
  FrameType,
  WINDOW_INITIAL,
  WINDOW_MAX,
} from "./codes.ts";
import type { Output } from "./output.ts";
import type { PingUser } from "./pings.ts";
import type { Stream, Unsent } from "./stream.ts";

/** A DATA frame with less payload than this is small. */
const SMALL_BYTES = 256;
/**
 * How many small DATA frames may be unread by the peer. The Rust crate h2, versions 0.4.16 to
 * 0.4.18, closes a connection that has about 110 of them. Frames that end their stream do not
 * count, but in gRPC trailers follow each reply.
 */
export const UNREAD_MAX = 100;

interface SenderEvents<Call> {
  /** The end of the stream has been written. */
  readonly onEnd: (stream: Stream<Call>) => void;
  /** All data of the stream has been written, but not its end. */
  readonly onSent: (stream: Stream<Call>) => void;
}

export class StreamSender<Call> implements PingUser {
  /** Bytes that wait for flow control, on all streams. */
  waiting = 0;
  /** Number of small frames that the peer may not have read. */
  #unread = 0;
  /** The value of `#unread` when the last PING was sent. */
  #unreadAtPing = 0;
  readonly #out: Output;
  readonly #streams: ReadonlyMap<number, Stream<Call>>;
  readonly #events: SenderEvents<Call>;
  readonly #unreadMax: number;
  /** The connection's send window, in bytes. */
  #window = WINDOW_INITIAL;
  /** The initial window of each stream: `Stream.sendCredit` is the difference from it. */
  #initialWindow = WINDOW_INITIAL;
  #hasNewInitialWindow = false;
  /** The longest payload of a DATA frame, in bytes. */
  frameMax = FRAME_MAX;
  /**
   * No open stream has a higher `sendCredit`. Thanks to this bound, most SETTINGS frames need no
   * loop over the streams; a hostile peer can send a flood of them.
   */
  #creditMax = 0;
  /** Streams whose own window allows more data. They wait for the connection's window. */
  readonly #ready = new Set<Stream<Call>>();
  /** All streams with data to send. */
  readonly #unsent = new Set<Stream<Call>>();
  #now = 0;

  /** `streams` are the open streams. See `ConnectionOptions` for `unreadMax`. */
  constructor(
    out: Output,
    streams: ReadonlyMap<number, Stream<Call>>,
    events: SenderEvents<Call>,
    unreadMax: number = UNREAD_MAX,
  ) {
    this.#unreadMax = unreadMax;
    this.#out = out;
    this.#streams = streams;
    this.#events = events;
  }

  get wantsPing(): boolean {
    return this.#unread >= this.#unreadMax / 2;
  }

  onPing(): void {
    this.#unreadAtPing = this.#unread;
  }

  onAnswer(): void {
    this.#unread -= this.#unreadAtPing;
  }

  /**
   * Writes the header of a DATA frame, whose `length` bytes must be written to the output next.
   * Returns false if it may not be sent now: `send` would queue it.
   */
  begin(stream: Stream<Call>, length: number, isEnd: boolean): boolean {
    if (
      stream.unsent !== undefined ||
      length > this.#window ||
      length > this.#initialWindow + stream.sendCredit ||
      length > this.frameMax
    ) {
      return false;
    }
    if (length < SMALL_BYTES && !isEnd) {
      if (this.#unread >= this.#unreadMax) return false;
      this.#unread += 1;
    }
    this.#window -= length;
    stream.sendCredit -= length;
    this.#out.frame(length, FrameType.DATA, isEnd ? Flag.END_STREAM : 0, stream.id);
    return true;
  }

  /** Sends `parts` as soon as flow control allows, and queues them until then. */
  send(stream: Stream<Call>, parts: Pieces, isEnd: boolean): void {
    const length = lengthOf(parts);
    if (length === 0) return isEnd ? this.#endData(stream) : undefined;
    const unsent = this.#unsentOf(stream);
    for (const part of parts) if (part.length > 0) unsent.parts.push(part);
    unsent.length += length;
    this.waiting += length;
    if (isEnd) unsent.end = "data";
    this.#ready.add(stream);
    this.flush();
  }

  /** Ends `stream` with the trailers `block`, after its queued data. */
  end(stream: Stream<Call>, block: Uint8Array): void {
    if (stream.unsent !== undefined) stream.unsent.end = block;
    else this.#writeTrailers(stream, block);
  }

  /** Drops the queued data of `stream`. */
  drop(stream: Stream<Call>): void {
    if (stream.unsent === undefined) return;
    this.waiting -= stream.unsent.length;
    stream.unsent = undefined;
    this.#ready.delete(stream);
    this.#unsent.delete(stream);
  }

  /**
   * Widens the connection's send window by `increment` bytes. Nothing is written before `flush`.
   */
  widen(increment: number): void {
    this.#window += increment;
    if (this.#window > WINDOW_MAX) {
      throw new ConnectionFault(
        ErrorCode.FLOW_CONTROL_ERROR,
        `a window of ${this.#window} bytes; the maximum is ${WINDOW_MAX}`,
      );
    }
  }

  /**
   * The peer accepts `increment` more bytes on `stream`. Nothing is written before `flush`. Returns
   * false if the window would be larger than RFC 9113 allows (6.9.1).
   */
  widenStream(stream: Stream<Call>, increment: number): boolean {
    if (this.#initialWindow + stream.sendCredit + increment > WINDOW_MAX) return false;
    stream.sendCredit += increment;
    if (stream.sendCredit > this.#creditMax) this.#creditMax = stream.sendCredit;
    if (stream.unsent !== undefined) this.#ready.add(stream);
    return true;
  }

  /**
   * The peer announced another initial window, which also changes the windows of open streams (RFC
   * 9113, 6.9.2). Nothing is written before `flush`.
   */
  setInitialWindow(bytes: number): void {
    if (bytes + this.#creditMax > WINDOW_MAX) {
      this.#creditMax = 0;
      for (const { sendCredit } of this.#streams.values()) {
        this.#creditMax = Math.max(this.#creditMax, sendCredit);
      }
    }
    if (bytes + this.#creditMax > WINDOW_MAX) {
      throw new ConnectionFault(
        ErrorCode.FLOW_CONTROL_ERROR,
        "SETTINGS that make a stream's window too large",
      );
    }
    this.#initialWindow = bytes;
    this.#hasNewInitialWindow = true;
  }

  /** Sends queued data as flow control allows, one frame per stream in round-robin order. */
  flush(): void {
    if (this.#hasNewInitialWindow) for (const stream of this.#unsent) this.#ready.add(stream);
    this.#hasNewInitialWindow = false;
    while (this.#ready.size > 0) {
      for (const stream of this.#ready) {
        const sent = this.#sendOne(stream);
        if (sent === "connection-waits") return;
        if (sent === "stream-waits") this.#ready.delete(stream);
      }
    }
  }

  /** Streams with queued data that have written nothing since the tick `since`. */
  stalled(now: number, since: number): readonly Stream<Call>[] {
    this.#now = now;
    return [...this.#unsent].filter(
      ({ unsent }) => unsent !== undefined && unsent.lastSentAt < since,
    );
  }

  #unsentOf(stream: Stream<Call>): NonNullable<Stream<Call>["unsent"]> {
    stream.unsent ??= { parts: [], offset: 0, length: 0, end: "none", lastSentAt: this.#now };
    this.#unsent.add(stream);
    return stream.unsent;
  }

  #sendOne(stream: Stream<Call>): "sent" | "stream-waits" | "connection-waits" {
    const { unsent } = stream;
    if (unsent === undefined || unsent.length === 0) return "stream-waits";
    const length = Math.min(
      unsent.length,
      this.frameMax,
      this.#window,
      this.#initialWindow + stream.sendCredit,
    );
    if (length <= 0) return this.#window <= 0 ? "connection-waits" : "stream-waits";
    const isEnd = unsent.end === "data" && length === unsent.length;
    if (length < SMALL_BYTES && !isEnd) {
      if (this.#unread >= this.#unreadMax) return "connection-waits";
      this.#unread += 1;
    }
    this.#out.dataFrame(length, isEnd ? Flag.END_STREAM : 0, stream.id);
    this.#write(unsent, length);
    this.#window -= length;
    stream.sendCredit -= length;
    this.waiting -= length;
    unsent.lastSentAt = this.#now;
    if (unsent.length > 0) return "sent";
    this.#clear(stream);
    if (isEnd) this.#events.onEnd(stream);
    else if (typeof unsent.end === "object") this.#writeTrailers(stream, unsent.end);
    else this.#events.onSent(stream);
    return "sent"; // `onSent` may have queued more
  }

  /** Moves the first `length` bytes of `unsent` to the output. */
  #write(unsent: Unsent, length: number): void {
    let left = length;
    let done = 0; // parts that are completely written
    while (left > 0) {
      const part = unsent.parts[done];
      invariant(part !== undefined, "the parts have exactly `length` bytes");
      const to = Math.min(part.length, unsent.offset + left);
      this.#out.add(part, unsent.offset, to);
      left -= to - unsent.offset;
      unsent.offset = to === part.length ? 0 : to;
      if (to === part.length) done += 1;
    }
    unsent.parts.splice(0, done);
    unsent.length -= length;
  }

  /** Ends `stream` with its last DATA frame. An empty one needs no window (RFC 9113, 6.9.1). */
  #endData(stream: Stream<Call>): void {
    if (stream.unsent !== undefined) {
      stream.unsent.end = "data";
      return;
    }
    this.#out.frame(0, FrameType.DATA, Flag.END_STREAM, stream.id);
    this.#events.onEnd(stream);
  }

  #clear(stream: Stream<Call>): void {
    stream.unsent = undefined;
    this.#ready.delete(stream);
    this.#unsent.delete(stream);
  }

  #writeTrailers(stream: Stream<Call>, block: Uint8Array): void {
    writeBlock(this.#out, stream.id, block, true);
    this.#events.onEnd(stream);
  }
}

/**
 * Writes a header block: a HEADERS frame, and CONTINUATION frames if the block is too long for it.
 */
export function writeBlock(out: Output, stream: number, block: Uint8Array, isEnd: boolean): void {
  const end = isEnd ? Flag.END_STREAM : 0;
  if (block.length <= FRAME_MAX) {
    out.frame(block.length, FrameType.HEADERS, end | Flag.END_HEADERS, stream);
    out.copy(block);
    return;
  }
  for (let at = 0; at < block.length; at += FRAME_MAX) {
    const to = Math.min(at + FRAME_MAX, block.length);
    const isLast = to === block.length ? Flag.END_HEADERS : 0;
    out.frame(
      to - at,
      at === 0 ? FrameType.HEADERS : FrameType.CONTINUATION,
      (at === 0 ? end : 0) | isLast,
      stream,
    );
    out.copy(block, at, to);
  }
}
