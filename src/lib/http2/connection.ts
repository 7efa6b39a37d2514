/**
 * One end of an HTTP/2 connection (RFC 9113), either client or server. It consumes bytes and
 * produces events and bytes. It has no socket and no clock, so the owner calls `tick` once per
 * second.
 *
 * Violations that no correct peer commits are connection errors here, even if RFC 9113 requires
 * only a stream error (5.4.1 permits this). Otherwise a peer could make us reset streams repeatedly
 * while we are still working on their requests.
 */
import { invariant } from "../base/invariant.ts";
import { faultInStream } from "./block.ts";
import {
  ConnectionFault,
  ErrorCode,
  errorName,
  Flag,
  FRAME_MAX,
  FrameType,
  PREFACE,
  protocolFault,
  STREAM_ID_MAX,
  uint32,
} from "./codes.ts";
import type { ConnectionEvents, ConnectionOptions } from "./events.ts";
import { FrameReader } from "./frame-reader.ts";
import { Glitches } from "./glitches.ts";
import { readGoaway, writeGoaway } from "./goaway.ts";
import { type CompleteBlock, HeaderReader } from "./header-reader.ts";
import { HpackError } from "./hpack/decoder.ts";
import { TABLE_SIZE_ZERO } from "./hpack/encoder.ts";
import { Output } from "./output.ts";
import { Pings } from "./pings.ts";
import { Receiver } from "./receiver.ts";
import { StreamSender, writeBlock } from "./sender.ts";
import { acknowledgeSettings, applySettings, writeSettings } from "./settings.ts";
import type { Stream } from "./stream.ts";
import { Streams } from "./streams.ts";

/** Seconds within which the peer's first SETTINGS must arrive. */
const SETTINGS_TICKS = 10;
/** Seconds for which the peer may hold back a stream's data by flow control. */
const STALL_TICKS = 30;

/** Size of a decoded header list, as RFC 9113 counts it in MAX_HEADER_LIST_SIZE (6.5.2). */
const HEADER_LIST_MAX = 64 * 1024;
/** A server refuses new streams while more bytes than this wait for flow control. */
const WAITING_MAX = 4 * 1024 * 1024;
/** How much a glitch, and a header block that is too large, add to `controls`. */
const GLITCH_CONTROLS = 10;
const LARGE_BLOCK_CONTROLS = 50;
/** Correct peers widen a window by at least this many bytes while data waits for it. */
const SMALL_INCREMENT = 256;
/** The maximum number of concurrent streams before the client knows the server's limit. */
const STREAMS_ASSUMED = 100;

/**
 * `Meaning` is what `ConnectionOptions.interpret` returns for a header block; `Call` is the state
 * that the layer above attaches to a stream.
 */
export class Http2Connection<Meaning, Call> {
  /** The open streams, by id. */
  readonly streams: ReadonlyMap<number, Stream<Call>>;
  /**
   * Number of streams that the peer has reset while the layer above still works for them. They
   * count as open, so that a peer cannot exceed the limit of streams by resetting them. The layer
   * above updates this number.
   */
  lingering = 0;
  /** Why the connection has ended; `undefined` before that. */
  fault: { readonly code: number; readonly reason: string } | undefined;
  /**
   * A score for input that costs work but serves no call: 1 for a PING or a refused request, and
   * more for a glitch. Correct peers send little of it at a time. The layer above resets the score,
   * and a server's socket pauses reading when it is high.
   */
  controls = 0;
  /** Number of streams that the peer has reset. The layer above sets this number back to 0. */
  resets = 0;
  readonly #options: ConnectionOptions<Meaning>;
  readonly #events: ConnectionEvents<Meaning, Call>;
  readonly #isServer: boolean;
  readonly #out = new Output();
  readonly #reader: FrameReader;
  readonly #headers: HeaderReader<Meaning>;
  readonly #sender: StreamSender<Call>;
  readonly #receiver: Receiver;
  readonly #streams: Streams<Call>;
  readonly #pings: Pings;
  readonly #glitches = new Glitches();
  /** The current time in ticks. */
  #now = 0;
  /** Number of bytes of the client's preface that have arrived. */
  #prefaceRead: number;
  /** Whether the peer's first SETTINGS have arrived. */
  #hasSettings = false;
  /** Whether we have sent a header block. */
  #hasSentBlock = false;
  /** Client: streams that the server lets us have open at a time. */
  #peerStreamsMax = STREAMS_ASSUMED;
  /** Client: whether the server has sent GOAWAY. */
  #isPeerGoing = false;
  /** Number of the PING whose acknowledgement shows that the peer has read our first GOAWAY. */
  #goawayPing: number | undefined;

  constructor(options: ConnectionOptions<Meaning>, events: ConnectionEvents<Meaning, Call>) {
    const { role, interpret } = options;
    this.#options = options;
    this.#events = events;
    this.#isServer = role === "server";
    this.#prefaceRead = this.#isServer ? 0 : PREFACE.length;
    this.#streams = new Streams(this.#isServer, options.streamWindow);
    this.streams = this.#streams.open;
    this.#reader = new FrameReader(
      (type, flags, id, bytes, from, to) => this.#onFrame(type, flags, id, bytes, from, to),
      options.frameMax,
    );
    this.#headers = new HeaderReader(role, HEADER_LIST_MAX, interpret);
    const sent = {
      onEnd: (stream: Stream<Call>) => this.#onSendEnd(stream),
      onSent: (stream: Stream<Call>) => events.onSent(stream),
    };
    this.#sender = new StreamSender(this.#out, this.streams, sent, options.unreadMax);
    this.#pings = new Pings([this.#sender, this.#streams.late]);
    this.#receiver = new Receiver(this.#out, options.streamWindow);
    if (!this.#isServer) this.#out.raw(PREFACE);
    writeSettings(this.#out, role, { ...options, headerListMax: HEADER_LIST_MAX });
    this.#receiver.widen();
  }

  /** Whether the peer's first SETTINGS have arrived, and the connection has not ended. */
  get isOpen(): boolean {
    return this.#hasSettings && this.fault === undefined;
  }

  /** Whether a frame has begun to arrive, but is not complete. */
  get hasPartialFrame(): boolean {
    return this.#reader.hasPartialFrame;
  }

  /** Bytes of that frame, or of its header, that have not arrived. */
  get missingBytes(): number {
    return this.#reader.missingBytes;
  }

  /** Client: whether `open` may be called. */
  get canOpen(): boolean {
    return (
      this.isOpen &&
      !this.#isPeerGoing &&
      this.streams.size < this.#peerStreamsMax &&
      this.wear <= 1
    );
  }

  /** Client: the fraction of all stream IDs that has been used. Above 1 there are none left. */
  get wear(): number {
    return this.#streams.wear;
  }

  /** Bytes that wait for flow control. */
  get waiting(): number {
    return this.#sender.waiting;
  }

  /** Reads bytes from the peer. After a connection error, `take` returns the GOAWAY for it. */
  receive(bytes: Uint8Array): void {
    if (this.fault !== undefined) return;
    try {
      const from = this.#prefaceRead < PREFACE.length ? this.#readPreface(bytes) : 0;
      this.#reader.read(bytes, from);
      this.#sender.flush();
    } catch (error) {
      if (error instanceof ConnectionFault) this.fail(error.code, error.message);
      else if (error instanceof HpackError) this.fail(ErrorCode.COMPRESSION_ERROR, error.message);
      else throw error;
    }
  }

  /** Whether there are bytes to write, or the connection has ended. */
  get hasOutput(): boolean {
    return this.fault !== undefined || !this.#out.isEmpty || this.#pings.isDue;
  }

  /** Returns the bytes to write to the peer. Call it once per turn of the event loop. */
  take(): readonly Uint8Array[] {
    if (this.fault === undefined) this.#pings.sendIfDue(this.#out);
    return this.#out.take();
  }

  /** Called once per second. */
  tick(): void {
    if (this.fault !== undefined) return;
    this.#now += 1;
    this.#glitches.tick();
    if (!this.#hasSettings && this.#now > SETTINGS_TICKS) {
      return this.fail(ErrorCode.SETTINGS_TIMEOUT, `no SETTINGS within ${SETTINGS_TICKS} s`);
    }
    if (this.#headers.isOverdue(this.#now)) {
      return this.fail(ErrorCode.ENHANCE_YOUR_CALM, "the end of a header block did not come");
    }
    for (const stream of this.#sender.stalled(this.#now, this.#now - STALL_TICKS)) {
      this.#lose(stream, ErrorCode.CANCEL, `flow control held back its data for ${STALL_TICKS} s`);
    }
  }

  /** Seconds since `stream` was opened. */
  ageOf(stream: Stream<Call>): number {
    return this.#now - stream.openedAt;
  }

  /**
   * Client: opens a stream. Requires `canOpen`. The request must be sent immediately, because using
   * a higher ID closes unused lower ones (RFC 9113, 5.1.1).
   */
  open(): Stream<Call> {
    invariant(this.canOpen, "a stream is opened only if the peer accepts one");
    return this.#streams.openNext(this.#now);
  }

  /**
   * Sends a header block from `encodeFields`. `isEnd`: the block ends the stream, and is sent after
   * all queued data.
   */
  sendBlock(stream: Stream<Call>, block: Uint8Array, isEnd: boolean): void {
    const encoded = this.#hasSentBlock ? block : withTableSize(block);
    this.#hasSentBlock = true;
    if (isEnd) this.#sender.end(stream, encoded);
    else writeBlock(this.#out, stream.id, encoded, false);
  }

  /**
   * Writes the header of a DATA frame, and returns the output for its `length` bytes, which must be
   * written next. Returns `undefined` if flow control holds the frame back: use `sendData` then.
   * `isEnd` is for clients only: a server may have to write RST_STREAM after the end of a stream,
   * which would come between the header and the bytes.
   */
  beginData(stream: Stream<Call>, length: number, isEnd: boolean): Output | undefined {
    invariant(
      !(isEnd && this.#isServer),
      "nothing is written between the head of a frame and its payload",
    );
    if (!this.#sender.begin(stream, length, isEnd)) return undefined;
    if (isEnd) this.#onSendEnd(stream);
    return this.#out;
  }

  /**
   * Sends `parts` in order as soon as flow control allows. They must not be modified afterwards.
   */
  sendData(stream: Stream<Call>, parts: readonly Uint8Array[], isEnd: boolean): void {
    this.#sender.send(stream, parts, isEnd);
  }

  /**
   * Marks `length` received bytes of `stream` as consumed, so that the peer may send that many
   * more.
   */
  use(stream: Stream<Call>, length: number): void {
    this.#receiver.use(stream, length);
  }

  /** Ends `stream` with RST_STREAM and the `ErrorCode` `code`. No events follow for it. */
  reset(stream: Stream<Call>, code: number): void {
    const mayReceive = !stream.isReceiveEnded;
    if (!this.#close(stream)) return;
    this.#out.frame(4, FrameType.RST_STREAM, 0, stream.id);
    this.#out.uint32(code);
    if (this.#isServer && mayReceive) this.#expectLate(stream.id);
  }

  /** Sends a PING. `onProof` follows when the peer acknowledges it. */
  probe(): void {
    this.#pings.request();
  }

  /**
   * Begins a graceful shutdown (RFC 9113, 6.8). A GOAWAY with the highest ID signals the peer to
   * stop opening streams. Streams that it opened before reading the GOAWAY are still accepted. When
   * the peer has acknowledged a PING, `refuseStreams` sends the second GOAWAY.
   */
  drain(): void {
    if (this.fault !== undefined || this.#goawayPing !== undefined) return;
    writeGoaway(this.#out, { lastStreamId: STREAM_ID_MAX, code: ErrorCode.NO_ERROR, reason: "" });
    this.#goawayPing = this.#pings.request();
  }

  /** Whether the shutdown that `drain` began is complete: the connection can be closed. */
  get isDrained(): boolean {
    return this.#streams.areRefused && this.streams.size === 0;
  }

  /**
   * The second step of `drain`: a GOAWAY with the last stream that was accepted. Later streams are
   * ignored. Call it yourself only if the peer does not acknowledge the PING of the first step.
   */
  refuseStreams(): void {
    if (this.#streams.areRefused || this.fault !== undefined) return;
    this.#streams.refuse();
    writeGoaway(this.#out, {
      lastStreamId: this.#streams.lastProcessed,
      code: ErrorCode.NO_ERROR,
      reason: "",
    });
  }

  /** Ends the connection with a GOAWAY. All open streams are lost. */
  fail(code: number, reason: string): void {
    if (this.fault !== undefined) return;
    writeGoaway(this.#out, { lastStreamId: this.#streams.lastProcessed, code, reason });
    this.lose(code, reason);
  }

  /** Call this when the socket has closed. All open streams are lost. */
  lose(code: number, reason: string): void {
    if (this.fault !== undefined) return;
    this.fault = { code, reason };
    this.#reader.stop();
    this.#events.onGoaway(reason, code);
    for (const stream of [...this.streams.values()]) {
      if (this.#close(stream)) this.#events.onLoss(stream, { code, isUnprocessed: false, reason });
    }
  }

  #readPreface(bytes: Uint8Array): number {
    let at = 0;
    for (; at < bytes.length && this.#prefaceRead < PREFACE.length; at++, this.#prefaceRead++) {
      if (bytes[at] !== PREFACE[this.#prefaceRead]) {
        throw new ConnectionFault(ErrorCode.PROTOCOL_ERROR, "this port accepts only HTTP/2");
      }
    }
    return at;
  }

  #onFrame(
    type: number,
    flags: number,
    id: number,
    bytes: Uint8Array,
    from: number,
    to: number,
  ): void {
    if (
      this.#headers.hasPartialBlock &&
      !(type === FrameType.CONTINUATION && this.#headers.isPartialOn(id))
    ) {
      throw protocolFault("a frame between those of a header block");
    }
    if (!this.#hasSettings && type !== FrameType.SETTINGS) {
      throw protocolFault("the first frame must be SETTINGS");
    }
    switch (type) {
      case FrameType.DATA:
        return this.#onData(flags, id, bytes, from, to);
      case FrameType.HEADERS:
        return this.#onHeaders(flags, id, bytes, from, to);
      case FrameType.PRIORITY:
        this.controls += 1;
        if (id === 0) throw protocolFault("PRIORITY on stream 0");
        return checkLength("PRIORITY", to - from, 5);
      case FrameType.RST_STREAM:
        checkLength("RST_STREAM", to - from, 4);
        return this.#onReset(id, uint32(bytes, from));
      case FrameType.SETTINGS:
        return this.#onSettings(flags, id, bytes, from, to);
      case FrameType.PUSH_PROMISE:
        throw protocolFault("PUSH_PROMISE, although push is disabled");
      case FrameType.PING:
        return this.#onPing(flags, id, bytes, from, to);
      case FrameType.GOAWAY:
        return this.#onGoaway(id, bytes, from, to);
      case FrameType.WINDOW_UPDATE:
        checkLength("WINDOW_UPDATE", to - from, 4);
        return this.#onWindowUpdate(id, uint32(bytes, from) & STREAM_ID_MAX);
      case FrameType.CONTINUATION:
        return this.#onBlock(this.#headers.continue(flags, bytes, from, to));
      default:
        this.controls += 1; // unknown types are ignored (RFC 9113, 5.5)
    }
  }

  #onData(flags: number, id: number, bytes: Uint8Array, from: number, to: number): void {
    const length = to - from;
    this.#receiver.count(length);
    const isEnd = (flags & Flag.END_STREAM) !== 0;
    const [start, end] = (flags & Flag.PADDED) === 0 ? [from, to] : stripPadding(bytes, from, to);
    const stream = this.#streams.receiving(id, isEnd, "DATA");
    if (stream === undefined) return;
    if (!stream.hasHead) throw protocolFault("DATA before the headers");
    stream.isReceiveEnded = isEnd;
    this.#receiver.countOn(stream, length);
    if (length > end - start) this.use(stream, length - (end - start));
    if (end === start && !isEnd) this.#glitch("empty DATA");
    if (stream.contentLeft !== undefined) {
      stream.contentLeft -= end - start;
      if (stream.contentLeft < 0 || (isEnd && stream.contentLeft > 0)) {
        return this.#malformed(stream, "the content does not have the length in content-length");
      }
    }
    this.#events.onData(stream, bytes, start, end, isEnd);
    if (isEnd) this.#onReceiveEnd(stream);
  }

  #onHeaders(flags: number, id: number, bytes: Uint8Array, from: number, to: number): void {
    if (id === 0) throw protocolFault("HEADERS on stream 0");
    let [start, end] = (flags & Flag.PADDED) === 0 ? [from, to] : stripPadding(bytes, from, to);
    if ((flags & Flag.PRIORITY) !== 0) start += 5;
    if (start > end) throw protocolFault("HEADERS shorter than its priority fields");
    this.#onBlock(this.#headers.begin(id, flags, bytes, start, end, this.#now));
  }

  #onBlock(received: CompleteBlock<Meaning> | undefined): void {
    if (received === undefined) return;
    const { stream: id, block, isEnd } = received;
    if (block.isTooLarge) this.controls += LARGE_BLOCK_CONTROLS;
    const stream = this.#streams.isNew(id)
      ? this.#accept(id, isEnd)
      : this.#streams.receiving(id, isEnd, "HEADERS");
    if (stream === undefined) return;
    stream.isReceiveEnded = isEnd;
    if (!stream.hasHead) stream.contentLeft = block.contentLength;
    const fault = faultInStream(block, this.#options.role, stream, isEnd);
    if (fault !== undefined) return this.#malformed(stream, fault);
    if (block.isInterim) return; // the final response follows
    stream.hasHead = true;
    this.#events.onBlock(stream, block, isEnd);
    if (isEnd) this.#onReceiveEnd(stream);
  }

  /**
   * Accepts a stream that the client has opened. If there are too many, it is refused with
   * REFUSED_STREAM. The client may then retry the request, which the layer above has not seen (RFC
   * 9113, 8.7).
   */
  #accept(id: number, isEnd: boolean): Stream<Call> | undefined {
    const stream = this.#streams.accept(id, this.#now);
    const isFull =
      this.streams.size + this.lingering > this.#options.streamsMax ||
      this.#sender.waiting > WAITING_MAX;
    if (stream === undefined || !isFull) return stream;
    stream.isReceiveEnded = isEnd;
    this.controls += 1;
    this.reset(stream, ErrorCode.REFUSED_STREAM);
    return undefined;
  }

  #onReset(id: number, code: number): void {
    if (this.#streams.isIdle(id)) {
      throw protocolFault(`RST_STREAM on stream ${id}, which is not open`);
    }
    this.#streams.late.delete(id);
    const stream = this.streams.get(id);
    if (stream === undefined || !this.#close(stream)) return;
    this.resets += 1;
    // Despite RFC 9113, 8.7, REFUSED_STREAM does not prove that a request was not processed. HAProxy
    // also sends it when a server fails after it has received the request.
    this.#events.onLoss(stream, {
      code,
      isUnprocessed: false,
      reason: `RST_STREAM with ${errorName(code)}`,
    });
  }

  #onSettings(flags: number, id: number, bytes: Uint8Array, from: number, to: number): void {
    this.controls += 1;
    if (id !== 0) throw protocolFault("SETTINGS on a stream");
    if ((flags & Flag.ACK) !== 0) {
      checkLength("an acknowledgement of SETTINGS", to - from, 0);
      if (!this.#hasSettings) throw protocolFault("the first frame must be SETTINGS");
      return;
    }
    applySettings(bytes, from, to, this.#options.role, {
      setStreamsMax: (count) => {
        this.#peerStreamsMax = count;
      },
      setInitialWindow: (window) => this.#sender.setInitialWindow(window),
      setFrameMax: (accepted) => {
        this.#sender.frameMax = Math.min(accepted, this.#options.frameMax ?? FRAME_MAX);
      },
    });
    this.#hasSettings = true;
    acknowledgeSettings(this.#out);
    this.#events.onSettings();
  }

  #onPing(flags: number, id: number, bytes: Uint8Array, from: number, to: number): void {
    if (id !== 0) throw protocolFault("PING on a stream");
    checkLength("PING", to - from, 8);
    if ((flags & Flag.ACK) === 0) {
      this.controls += 1;
      this.#out.frame(8, FrameType.PING, Flag.ACK, 0);
      this.#out.copy(bytes, from, to);
    } else if (this.#pings.onAnswer(bytes, from)) {
      if (this.#goawayPing !== undefined && this.#pings.number >= this.#goawayPing) {
        this.refuseStreams();
      }
      this.#events.onProof();
    }
  }

  #onGoaway(id: number, bytes: Uint8Array, from: number, to: number): void {
    if (id !== 0) throw protocolFault("GOAWAY on a stream");
    const { lastStreamId, code, reason } = readGoaway(bytes, from, to);
    this.#events.onGoaway(reason, code);
    if (this.#isServer) return; // the client opens no more streams; the open ones continue
    this.#isPeerGoing = true;
    for (const stream of [...this.streams.values()]) {
      if (stream.id > lastStreamId && this.#close(stream)) {
        this.#events.onLoss(stream, { code, isUnprocessed: !stream.hasHead, reason });
      }
    }
  }

  #onWindowUpdate(id: number, increment: number): void {
    if (increment < SMALL_INCREMENT && this.#sender.waiting > 0) this.controls += 1;
    if (id !== 0 && this.#streams.isIdle(id)) {
      throw protocolFault(`WINDOW_UPDATE on stream ${id}, which is not open`);
    }
    if (increment === 0) throw protocolFault("WINDOW_UPDATE by 0");
    if (id === 0) return this.#sender.widen(increment);
    const stream = this.streams.get(id);
    if (stream === undefined || this.#sender.widenStream(stream, increment)) return;
    this.#glitch("a window that is too large");
    this.#lose(stream, ErrorCode.FLOW_CONTROL_ERROR, "the stream's window is too large");
  }

  #glitch(reason: string): void {
    this.controls += GLITCH_CONTROLS;
    this.#glitches.count(reason);
  }

  /** The peer sent a malformed message: a stream error (RFC 9113, 8.1.1). */
  #malformed(stream: Stream<Call>, reason: string): void {
    this.#glitch(reason);
    this.#lose(stream, ErrorCode.PROTOCOL_ERROR, reason);
  }

  /** Resets `stream`, and notifies the layer above if it knows the stream. */
  #lose(stream: Stream<Call>, code: number, reason: string): void {
    const isKnown = stream.hasHead || !this.#isServer;
    this.reset(stream, code);
    if (isKnown) this.#events.onLoss(stream, { code, isUnprocessed: false, reason });
  }

  /**
   * Handles the end of our side of `stream`. A server that has sent its complete response does not
   * need the rest of the request, so NO_ERROR signals the client to stop sending it (RFC 9113,
   * 8.1).
   */
  #onSendEnd(stream: Stream<Call>): void {
    stream.isSendEnded = true;
    if (stream.isReceiveEnded) this.#close(stream);
    else if (this.#isServer) this.reset(stream, ErrorCode.NO_ERROR);
  }

  /**
   * Handles the end of the peer's side of `stream`. A client that has the complete response does
   * not send the rest of its request.
   */
  #onReceiveEnd(stream: Stream<Call>): void {
    if (stream.isSendEnded) this.#close(stream);
    else if (!this.#isServer) this.reset(stream, ErrorCode.NO_ERROR);
  }

  /** Removes `stream`. Returns whether it was open. */
  #close(stream: Stream<Call>): boolean {
    this.#sender.drop(stream);
    stream.isReceiveEnded = true; // `use` no longer sends WINDOW_UPDATE for it
    return this.#streams.open.delete(stream.id);
  }

  /** Tolerates frames on stream `id`, which the client may send until it reads our RST_STREAM. */
  #expectLate(id: number): void {
    this.#streams.late.add(id);
    if (this.#streams.late.isFull) {
      this.fail(ErrorCode.ENHANCE_YOUR_CALM, "PINGs are not acknowledged");
    }
  }
}

/**
 * `block`, preceded by an update that sets the size of the dynamic table to 0. The first block on a
 * connection needs it.
 */
function withTableSize(block: Uint8Array): Uint8Array {
  const updated = new Uint8Array(block.length + 1);
  updated[0] = TABLE_SIZE_ZERO;
  updated.set(block, 1);
  return updated;
}

/** The payload in `bytes[from, to)` without its padding (RFC 9113, 6.1). */
function stripPadding(
  bytes: Uint8Array,
  from: number,
  to: number,
): readonly [from: number, to: number] {
  const padding = bytes[from] ?? 0;
  if (padding >= to - from) throw protocolFault("padding longer than its frame");
  return [from + 1, to - padding];
}

function checkLength(frame: string, length: number, expected: number): void {
  if (length !== expected) {
    throw new ConnectionFault(
      ErrorCode.FRAME_SIZE_ERROR,
      `${frame} of ${length} bytes instead of ${expected}`,
    );
  }
}
