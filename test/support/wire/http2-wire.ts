/** Sends valid and invalid HTTP/2 frames to a connection, and parses its responses. */
import { invariant } from "../../../src/lib/base/invariant.ts";
import { errorName, Flag, FrameType, PREFACE, uint32 } from "../../../src/lib/http2/codes.ts";
import { Http2Connection } from "../../../src/lib/http2/connection.ts";
import type { ConnectionOptions } from "../../../src/lib/http2/events.ts";
import { encodeFields } from "../../../src/lib/http2/hpack/encoder.ts";
import type { Field } from "../../../src/lib/http2/hpack/field.ts";
import type { Stream } from "../../../src/lib/http2/stream.ts";

export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly id: number;
  readonly payload: Uint8Array;
}

export function concatenate(parts: readonly Uint8Array[]): Uint8Array {
  return new Uint8Array(Buffer.concat(parts));
}

export function frame(
  type: number,
  flags: number,
  id: number,
  payload: Uint8Array | readonly number[] = [],
): Uint8Array {
  const octets = new Uint8Array(9 + payload.length);
  const view = new DataView(octets.buffer);
  view.setUint32(0, payload.length << 8);
  view.setUint8(3, type);
  view.setUint8(4, flags);
  view.setUint32(5, id);
  octets.set(payload, 9);
  return octets;
}

/** Parses `octets`, which must consist of complete frames. */
export function framesIn(octets: Uint8Array): readonly Frame[] {
  const frames: Frame[] = [];
  for (let at = 0; at < octets.length;) {
    const length = uint32(octets, at) >>> 8;
    invariant(at + 9 + length <= octets.length, "frames are written whole", { at, length });
    frames.push({
      type: octets[at + 3] ?? 0,
      flags: octets[at + 4] ?? 0,
      id: uint32(octets, at + 5),
      payload: octets.subarray(at + 9, at + 9 + length),
    });
    at += 9 + length;
  }
  return frames;
}

export const uint32Bytes = (value: number): readonly number[] =>
  [value >>> 24, value >>> 16, value >>> 8, value].map((octet) => octet & 0xff);

export const settings = (...pairs: readonly (readonly [id: number, value: number])[]): Uint8Array =>
  frame(
    FrameType.SETTINGS,
    0,
    0,
    pairs.flatMap(([id, value]) => [0, id, ...uint32Bytes(value)]),
  );

export const windowUpdate = (id: number, increment: number): Uint8Array =>
  frame(FrameType.WINDOW_UPDATE, 0, id, uint32Bytes(increment));
export const rst = (id: number, code: number): Uint8Array =>
  frame(FrameType.RST_STREAM, 0, id, uint32Bytes(code));
export const goaway = (last: number, code: number): Uint8Array =>
  frame(FrameType.GOAWAY, 0, 0, [...uint32Bytes(last), ...uint32Bytes(code)]);
export const data = (id: number, length: number, isEnd = false): Uint8Array =>
  frame(FrameType.DATA, isEnd ? Flag.END_STREAM : 0, id, new Uint8Array(length));

export const REQUEST: readonly Field[] = [
  [":method", "POST"],
  [":scheme", "http"],
  [":path", "/p.S/M"],
  [":authority", "here"],
];
export const RESPONSE: readonly Field[] = [[":status", "200"]];

export const headers = (
  id: number,
  fields: readonly Field[] = REQUEST,
  isEnd = false,
): Uint8Array =>
  frame(
    FrameType.HEADERS,
    Flag.END_HEADERS | (isEnd ? Flag.END_STREAM : 0),
    id,
    encodeFields(fields),
  );

/** One end of a connection, with a record of the events that it reports to the layer above. */
export class ConnectionUnderTest {
  readonly connection: Http2Connection<undefined, undefined>;
  readonly events: string[] = [];
  /** Whether received octets are consumed immediately. */
  isUsing = true;
  /** Called when a stream's queued data has all been sent. */
  onSent: (stream: Stream<undefined>) => void = () => undefined;

  constructor(
    options: Pick<ConnectionOptions<undefined>, "role"> & Partial<ConnectionOptions<undefined>>,
  ) {
    this.connection = new Http2Connection<undefined, undefined>(
      { streamsMax: 100, streamWindow: 65_535, interpret: () => undefined, ...options },
      {
        onBlock: (stream, { isHead }, isEnd) =>
          this.#tell(`${isHead ? "head" : "trailers"} ${stream.id}`, isEnd),
        onData: (stream, _, from, to, isEnd) => {
          this.#tell(`data ${stream.id} ${to - from}`, isEnd);
          if (this.isUsing) this.connection.use(stream, to - from);
        },
        onLoss: ({ id }, { code, isUnprocessed }) =>
          this.#tell(`loss ${id} ${errorName(code)}${isUnprocessed ? " unprocessed" : ""}`),
        onSent: (stream) => this.onSent(stream),
        onProof: () => this.#tell("proof"),
        onSettings: () => this.#tell("settings"),
        onGoaway: () => this.#tell("goaway"),
      },
    );
  }

  /** Returns the outgoing frames, without a client's preface. */
  take(): readonly Frame[] {
    const octets = concatenate(this.connection.take());
    return framesIn(
      octets[0] === PREFACE[0] && octets[1] === PREFACE[1]
        ? octets.subarray(PREFACE.length)
        : octets,
    );
  }

  /** Delivers `octets`, and returns the frames that are sent in response. */
  answer(...octets: readonly Uint8Array[]): readonly Frame[] {
    for (const part of octets) this.connection.receive(part);
    return this.take();
  }

  #tell(event: string, isEnd = false): void {
    this.events.push(isEnd ? `${event} end` : event);
  }
}

/** Returns a connection that has received the peer's preface and settings, followed by `first`. */
export function openConnection(
  options: ConstructorParameters<typeof ConnectionUnderTest>[0],
  ...first: readonly Uint8Array[]
): ConnectionUnderTest {
  const tested = new ConnectionUnderTest(options);
  tested.answer(...(options.role === "server" ? [PREFACE] : []), settings(), ...first);
  tested.events.length = 0;
  return tested;
}

/** The errors among `frames`: "connection CODE" or "stream CODE". */
export function errorsIn(frames: readonly Frame[]): readonly string[] {
  return frames.flatMap(({ type, payload }) => {
    if (type === FrameType.GOAWAY) return [`connection ${errorName(uint32(payload, 4))}`];
    return type === FrameType.RST_STREAM ? [`stream ${errorName(uint32(payload, 0))}`] : [];
  });
}

/** Counts the DATA octets of one stream. Padding would be included, but we never send any. */
export function dataOctets(frames: readonly Frame[], id: number): number {
  return frames.reduce(
    (sum, each) => sum + (each.type === FrameType.DATA && each.id === id ? each.payload.length : 0),
    0,
  );
}
