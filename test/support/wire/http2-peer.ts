/**
 * A minimal HTTP/2 peer that sends raw frames in any order, and parses the frames that it receives.
 * It shares no code with `src`.
 */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { encodeRequest, type Fields, pathOf } from "./raw-client.ts";
import { grpcFrame } from "./raw-http2.ts";

export const Type = {
  DATA: 0,
  HEADERS: 1,
  PRIORITY: 2,
  RST_STREAM: 3,
  SETTINGS: 4,
  PING: 6,
  GOAWAY: 7,
  WINDOW_UPDATE: 8,
  CONTINUATION: 9,
} as const;

export const END_STREAM = 0x1;
export const END_HEADERS = 0x4;
const ACK = 0x1;

export const PREFACE: Uint8Array = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");

export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly stream: number;
  readonly payload: Buffer;
}

export function frame(
  type: number,
  flags = 0,
  stream = 0,
  payload: Uint8Array = new Uint8Array(),
): Buffer {
  const octets = Buffer.alloc(9 + payload.length);
  octets.writeUIntBE(payload.length, 0, 3);
  octets.writeUInt8(type, 3);
  octets.writeUInt8(flags, 4);
  octets.writeUInt32BE(stream, 5);
  octets.set(payload, 9);
  return octets;
}

/** Encodes a 32-bit integer, as used in window updates, error codes and settings. */
export function u32(value: number): Buffer {
  const octets = Buffer.alloc(4);
  octets.writeUInt32BE(value);
  return octets;
}

export function settings(values: Readonly<Record<number, number>> = {}): Buffer {
  return frame(
    Type.SETTINGS,
    0,
    0,
    Buffer.concat(
      Object.entries(values).map(([id, value]) =>
        Buffer.concat([Buffer.of(0, Number(id)), u32(value)]),
      ),
    ),
  );
}

/**
 * Encodes a literal field without indexing. `name` is a string or an index into the static table.
 */
export function literal(name: number | string, value: string): Buffer {
  const spelled =
    typeof name === "string"
      ? [Buffer.of(0), text(name)]
      : [name < 15 ? Buffer.of(name) : Buffer.of(15, name - 15)];
  return Buffer.concat([...spelled, text(value)]);
}

/** Encodes an HPACK string literal of up to 16,509 octets. */
function text(value: string): Buffer {
  const octets = Buffer.from(value);
  const rest = octets.length - 127;
  return Buffer.concat([
    rest < 0 ? Buffer.of(octets.length) : Buffer.of(127, (rest & 127) | 128, rest >> 7),
    octets,
  ]);
}

/** Returns the header block of a gRPC call to `method`. */
export function callBlock(method: string, ...more: readonly Uint8Array[]): Buffer {
  return Buffer.concat([
    Buffer.of(0x83, 0x86),
    literal(4, pathOf(method)),
    literal(1, "k"),
    literal(31, "application/grpc"),
    ...more,
  ]);
}

/** Returns the frames of a complete request, with `more` as additional header fields. */
export function callFrames(
  stream: number,
  method: string,
  request: Fields,
  ...more: readonly Uint8Array[]
): Buffer {
  return Buffer.concat([
    frame(Type.HEADERS, END_HEADERS, stream, callBlock(method, ...more)),
    frame(Type.DATA, END_STREAM, stream, grpcFrame(encodeRequest(method, request))),
  ]);
}

export class Http2Peer {
  readonly socket: Socket;
  /** Called with each received frame. Its result is not awaited. */
  onFrame: ((frame: Frame) => void) | undefined;
  /** Whether PINGs and SETTINGS are answered, as they must be. */
  isPolite = true;
  goaway: { readonly last: number; readonly code: number; readonly reason: string } | undefined;
  /** Resolves when either end has closed the connection. */
  readonly ended: Promise<void>;
  #rest = Buffer.alloc(0);
  /** Octets that come before the first frame. */
  #preface: number;

  /** Takes over a connected socket. Socket errors are ignored, because tests observe `ended`. */
  constructor(socket: Socket, role: "client" | "server" = "client") {
    this.socket = socket;
    this.#preface = role === "server" ? PREFACE.length : 0;
    socket.on("error", () => undefined);
    socket.on("data", (octets: Buffer) => this.#read(octets));
    this.ended = new Promise((resolve) => socket.once("close", () => resolve()));
  }

  /** Connects, and sends the client's preface and settings. */
  static async open(
    address: string,
    own: Readonly<Record<number, number>> = {},
  ): Promise<Http2Peer> {
    const peer = new Http2Peer(await connected(address));
    peer.write(PREFACE, settings(own));
    return peer;
  }

  get isOver(): boolean {
    return this.socket.destroyed || this.socket.writableEnded;
  }

  write(...octets: readonly Uint8Array[]): boolean {
    return this.socket.write(Buffer.concat(octets));
  }

  destroy(): void {
    this.socket.destroy();
  }

  #read(octets: Buffer): void {
    const all = this.#rest.length === 0 ? octets : Buffer.concat([this.#rest, octets]);
    let at = Math.min(this.#preface, all.length);
    this.#preface -= at;
    while (all.length - at >= 9) {
      const end = at + 9 + all.readUIntBE(at, 3);
      if (end > all.length) break;
      this.#take({
        type: all.readUInt8(at + 3),
        flags: all.readUInt8(at + 4),
        stream: all.readUInt32BE(at + 5),
        payload: all.subarray(at + 9, end),
      });
      at = end;
    }
    this.#rest = Buffer.from(all.subarray(at));
  }

  #take(frame: Frame): void {
    const { type, flags, payload } = frame;
    if (type === Type.GOAWAY) {
      this.goaway = {
        last: payload.readUInt32BE(0),
        code: payload.readUInt32BE(4),
        reason: payload.toString("latin1", 8),
      };
    }
    if (this.isPolite && (flags & ACK) === 0 && !this.isOver) {
      if (type === Type.PING) this.write(pingAnswer(payload));
      if (type === Type.SETTINGS) this.write(SETTINGS_ANSWER);
    }
    this.onFrame?.(frame);
  }
}

const SETTINGS_ANSWER = frame(Type.SETTINGS, ACK);
const pingAnswer = (payload: Uint8Array): Buffer => frame(Type.PING, ACK, 0, payload);

/** Opens a TCP connection to HOST:PORT, and sends nothing. */
export async function connected(address: string): Promise<Socket> {
  const colon = address.lastIndexOf(":");
  const socket = connect({
    port: Number(address.slice(colon + 1)),
    host: address.slice(0, colon).replaceAll(/[[\]]/g, ""),
    noDelay: true,
  });
  await once(socket, "connect");
  return socket;
}
