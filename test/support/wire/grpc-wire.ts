/**
 * Drives gRPC calls frame by frame. Tests can send arbitrary frames to our server or our client, or
 * connect the two.
 */
import type { CallEnd } from "../../../src/lib/grpc/core/client-call.ts";
import { ClientConnection } from "../../../src/lib/grpc/core/client-connection.ts";
import { ReceiveBudget } from "../../../src/lib/grpc/core/message-reader.ts";
import { requestBlock } from "../../../src/lib/grpc/core/request-block.ts";
import { ServerConnection } from "../../../src/lib/grpc/core/server-connection.ts";
import type { Method } from "../../../src/lib/grpc/core/service.ts";
import { errorName, Flag, FrameType, PREFACE, uint32 } from "../../../src/lib/http2/codes.ts";
import { HpackDecoder } from "../../../src/lib/http2/hpack/decoder.ts";
import type { Field } from "../../../src/lib/http2/hpack/field.ts";
import { concatenate, type Frame, frame, framesIn, headers, settings } from "./http2-wire.ts";

export const headOf = (path: string, metadata: readonly Field[] = []): Uint8Array =>
  requestBlock({ isSecure: false, authority: "here", path, userAgent: "test", metadata });

/** Adds the gRPC prefix to a message. A test can pass an incorrect flag or length. */
export function prefixed(
  message: Uint8Array | readonly number[],
  flag = 0,
  length = message.length,
): Uint8Array {
  const octets = Uint8Array.from([flag, 0, 0, 0, 0, ...message]);
  new DataView(octets.buffer).setUint32(1, length);
  return octets;
}

/** Splits `octets` into as many DATA frames as necessary. */
export function dataOf(id: number, octets: Uint8Array, isEnd: boolean): Uint8Array {
  const parts: Uint8Array[] = [];
  for (let at = 0; at === 0 || at < octets.length; at += 16_384) {
    const isLast = at + 16_384 >= octets.length;
    parts.push(
      frame(
        FrameType.DATA,
        isEnd && isLast ? Flag.END_STREAM : 0,
        id,
        octets.subarray(at, at + 16_384),
      ),
    );
  }
  return concatenate(parts);
}

/** A server's output on one stream, as strings: its header fields, its data and any reset. */
export type StreamOutput = readonly string[];

/** Our server, driven by a client that may violate the protocol. */
export class ServerUnderTest {
  readonly budget = new ReceiveBudget(1_000_000);
  /** Calls that were refused before they reached a method. */
  readonly refused: { readonly path: string | undefined; readonly code: number }[] = [];
  readonly server: ServerConnection;
  readonly #decoder = new HpackDecoder({ listMax: 1_000_000, interpret: ({ fields }) => fields });
  #nextId = 1;

  constructor(
    methods: readonly Method[],
    { callsMax = 100, messageMax = 10_000, streamingMax = 100 } = {},
  ) {
    this.server = new ServerConnection({
      methods: new Map(methods.map((method) => [method.path, method])),
      callsMax,
      streamingMax,
      messageMax,
      budget: this.budget,
      onCallRefused: (path, code) => this.refused.push({ path, code }),
      onOutput: () => undefined,
    });
    this.send(PREFACE, settings());
  }

  /** Sends bytes to the server, and returns the frames of its response. */
  send(...octets: readonly Uint8Array[]): readonly Frame[] {
    for (const part of octets) this.server.http.receive(part);
    return framesIn(concatenate(this.server.http.take()));
  }

  /** Makes a call with changed or omitted header fields, and returns the server's response. */
  call(
    change: Readonly<Record<string, string | undefined>>,
    body: Uint8Array,
    isEnd = true,
  ): StreamOutput {
    const fields = {
      ":method": "POST",
      ":scheme": "http",
      ":path": "/t.T/Echo",
      "content-type": "application/grpc",
      ...change,
    };
    const id = this.#nextId;
    this.#nextId += 2;
    const known = Object.entries(fields).filter(
      (field): field is [string, string] => field[1] !== undefined,
    );
    return this.said(
      this.send(headers(id, known), ...(body.length > 0 || isEnd ? [dataOf(id, body, isEnd)] : [])),
      id,
    );
  }

  said(frames: readonly Frame[], id: number): StreamOutput {
    return frames.flatMap(({ type, flags, id: stream, payload }) => {
      const end = (flags & Flag.END_STREAM) === 0 ? [] : ["end"];
      const fields =
        type === FrameType.HEADERS ? this.#decoder.decode(payload, 0, payload.length) : [];
      if (stream !== id) return [];
      if (type === FrameType.HEADERS) {
        return [...fields.map(([name, value]) => `${name}: ${value}`), ...end];
      }
      if (type === FrameType.DATA) return [`data ${Buffer.from(payload).toString("hex")}`, ...end];
      return type === FrameType.RST_STREAM ? [`reset ${errorName(uint32(payload, 0))}`] : [];
    });
  }
}

/** Our client, driven by a server that may violate the protocol. */
export class ClientUnderTest {
  readonly client: ClientConnection;
  /** The results of the calls, in order of completion. */
  readonly ends: { readonly end: CallEnd; readonly message: Uint8Array | undefined }[] = [];
  /** The completions of calls and the connection's GOAWAY, in order. */
  readonly events: string[] = [];

  constructor(...first: readonly Uint8Array[]) {
    this.client = new ClientConnection({
      messageMax: 10_000,
      onOutput: () => undefined,
      onReady: () => undefined,
      onGoaway: () => this.events.push("going"),
      onProof: () => undefined,
    });
    this.send(settings(), ...first);
  }

  /** Starts a call, and returns a function that cancels it. */
  call(): () => void {
    return this.client.call(headOf("/t.T/Echo"), Uint8Array.of(1, 2, 3), (end, message) => {
      this.events.push("end");
      this.ends.push({ end, message });
    });
  }

  send(...octets: readonly Uint8Array[]): readonly Frame[] {
    for (const part of octets) this.client.receive(part);
    const sent = concatenate(this.client.http.take());
    return framesIn(
      sent[0] === PREFACE[0] && sent[1] === PREFACE[1] ? sent.subarray(PREFACE.length) : sent,
    );
  }
}

export const RESPONSE_FIELDS: readonly Field[] = [
  [":status", "200"],
  ["content-type", "application/grpc"],
];

/** Our client and our server, connected in memory. */
export class ConnectedPair {
  readonly budget = new ReceiveBudget(64_000_000);
  readonly server: ServerConnection;
  readonly client: ClientConnection;

  constructor(methods: readonly Method[], callsMax = 100) {
    this.server = new ServerConnection({
      methods: new Map(methods.map((method) => [method.path, method])),
      callsMax,
      messageMax: 8_000_000,
      budget: this.budget,
      onOutput: () => undefined,
    });
    this.client = new ClientConnection({
      messageMax: 8_000_000,
      onOutput: () => undefined,
      onReady: () => undefined,
      onGoaway: () => undefined,
      onProof: () => undefined,
    });
    this.exchange();
  }

  /** Exchanges data until both ends are idle. Returns the number of bytes that each has sent. */
  exchange(): { readonly fromClient: number; readonly fromServer: number } {
    let fromClient = 0;
    let fromServer = 0;
    for (let isAny = true; isAny;) {
      const asked = concatenate(this.client.http.take());
      this.server.http.receive(asked);
      const answered = concatenate(this.server.http.take());
      this.client.receive(answered);
      fromClient += asked.length;
      fromServer += answered.length;
      isAny = asked.length + answered.length > 0;
    }
    return { fromClient, fromServer };
  }
}
