/** Checks what a connection sends against a model of its peer's flow-control windows. */
import * as fc from "fast-check";
import { expect } from "vitest";
import { invariant } from "../../../../src/lib/base/invariant.ts";
import {
  Flag,
  FrameType,
  Setting,
  uint32,
  WINDOW_INITIAL,
} from "../../../../src/lib/http2/codes.ts";
import { encodeFields } from "../../../../src/lib/http2/hpack/encoder.ts";
import { property } from "../../../support/property.ts";
import {
  type ConnectionUnderTest,
  type Frame,
  frame,
  headers,
  openConnection,
  REQUEST,
  RESPONSE,
  rst,
  settings,
  windowUpdate,
} from "../../../support/wire/http2-wire.ts";

const HEAD = encodeFields(RESPONSE);
const TRAILERS = encodeFields([["grpc-status", "0"]]);
/** A frame counts as small if its payload has fewer octets than this. */
const SMALL = 256;

/** One stream as the peer sees it. */
interface Seen {
  granted: number;
  received: number;
  /** The number of octets that the server was asked to send. */
  sent: number;
  isEnding: boolean;
  isEnded: boolean;
}

/** A peer that tracks its flow-control windows, and throws if the server exceeds them. */
class Peer {
  readonly #server: ConnectionUnderTest = openConnection({ role: "server" });
  readonly #streams = new Map<number, Seen>();
  #granted = WINDOW_INITIAL;
  #received = 0;
  #initial = WINDOW_INITIAL;
  /** The number of small frames that no PING acknowledgement has confirmed yet. */
  #unproven = 0;
  #pings: { readonly payload: Uint8Array; readonly before: number }[] = [];

  open(): void {
    const id = 2 * this.#streams.size + 1;
    this.#streams.set(id, {
      granted: this.#initial,
      received: 0,
      sent: 0,
      isEnding: false,
      isEnded: false,
    });
    this.#read(this.#server.answer(headers(id, REQUEST, true)));
    this.#with(id, (stream) => this.#server.connection.sendBlock(stream, HEAD, false));
  }

  /** Makes the server send `length` octets of consecutive values, and end the stream if `isEnd`. */
  send(place: number, length: number, isEnd: boolean): void {
    const [id, seen] = this.#pick(place);
    if (seen === undefined || seen.isEnding || seen.isEnded) return;
    seen.isEnding = isEnd;
    const octets = Uint8Array.from({ length }, (_, at) => seen.sent + at);
    seen.sent += length;
    this.#with(id, (stream) => {
      const { connection } = this.#server;
      const out = length === 0 ? undefined : connection.beginData(stream, length, false);
      const parts = [octets.subarray(0, length / 3), octets.subarray(length / 3)];
      if (out === undefined) connection.sendData(stream, parts, false);
      else out.copy(octets);
      if (isEnd) connection.sendBlock(stream, TRAILERS, true);
    });
    this.#read(this.#server.take());
  }

  grant(place: number, increment: number): void {
    const [id, seen] = this.#pick(place);
    if (seen !== undefined) seen.granted += increment;
    this.#granted += increment;
    this.#read(
      this.#server.answer(
        windowUpdate(0, increment),
        ...(seen === undefined ? [] : [windowUpdate(id, increment)]),
      ),
    );
  }

  settle(initial: number): void {
    for (const seen of this.#streams.values()) seen.granted += initial - this.#initial;
    this.#initial = initial;
    this.#read(this.#server.answer(settings([Setting.INITIAL_WINDOW_SIZE, initial])));
  }

  reset(place: number): void {
    const [id, seen] = this.#pick(place);
    if (seen === undefined) return;
    seen.isEnded = true;
    seen.sent = seen.received;
    this.#read(this.#server.answer(rst(id, 8)));
  }

  answerPings(): void {
    const pings = this.#pings;
    this.#pings = [];
    for (const { payload, before } of pings) {
      this.#unproven -= before;
      this.#read(this.#server.answer(frame(FrameType.PING, Flag.ACK, 0, payload)));
    }
  }

  /** Opens all windows, and checks that all data arrives and every stream ends. */
  finish(): void {
    for (const place of this.#streams.keys()) this.send((place - 1) / 2, 0, true);
    this.settle(1_000_000);
    this.grant(0, 10_000_000);
    for (let turn = 0; this.#pings.length > 0 && turn < 100; turn++) this.answerPings();
    for (const [id, { sent, received, isEnded }] of this.#streams) {
      expect({ id, received, isEnded }).toEqual({ id, received: sent, isEnded: true });
    }
    expect(this.#server.connection.streams.size).toBe(0);
    expect(this.#server.connection.waiting).toBe(0);
  }

  #pick(place: number): readonly [id: number, seen: Seen | undefined] {
    const id = 2 * (place % Math.max(1, this.#streams.size)) + 1;
    return [id, this.#streams.get(id)];
  }

  #with(id: number, use: (stream: Parameters<ConnectionUnderTest["onSent"]>[0]) => void): void {
    const stream = this.#server.connection.streams.get(id);
    if (stream !== undefined) use(stream);
  }

  #read(frames: readonly Frame[]): void {
    for (const { type, flags, id, payload } of frames) {
      const seen = this.#streams.get(id);
      if (type === FrameType.PING && flags === 0) {
        this.#pings.push({ payload, before: this.#unproven });
      } else if (type === FrameType.GOAWAY) {
        throw new Error(`the server gave up with code ${uint32(payload, 4)}`);
      } else if (type === FrameType.HEADERS && seen !== undefined) {
        seen.isEnded ||= (flags & Flag.END_STREAM) !== 0;
      } else if (type === FrameType.DATA && seen !== undefined) {
        this.#onData(seen, payload, (flags & Flag.END_STREAM) !== 0);
      }
    }
  }

  #onData(seen: Seen, payload: Uint8Array, isEnd: boolean): void {
    invariant(!seen.isEnded, "nothing comes after the end");
    for (const octet of payload) {
      invariant(octet === (seen.received++ & 0xff), "octets come in their order");
    }
    if (payload.length < SMALL && !isEnd) this.#unproven += 1;
    invariant(this.#unproven <= 100, "no more than 100 small frames are not confirmed");
    this.#received += payload.length;
    invariant(
      this.#received <= this.#granted && seen.received <= seen.granted,
      "no more comes than is allowed",
      { ...seen },
    );
  }
}

const anyPlace = fc.nat(5);
const anyLength = fc.oneof(
  fc.integer({ min: 1, max: 300 }),
  fc.constantFrom(16_384, 16_385, 70_000),
);
const anyStep = fc.oneof(
  fc.constant((peer: Peer) => peer.open()),
  {
    weight: 3,
    arbitrary: fc.tuple(anyPlace, anyLength, fc.boolean()).map(
      ([place, length, isEnd]) =>
        (peer: Peer) =>
          peer.send(place, length, isEnd),
    ),
  },
  fc.tuple(anyPlace, fc.integer({ min: 40, max: 130 })).map(([place, count]) => (peer: Peer) => {
    for (let sent = 0; sent < count; sent++) peer.send(place, 5, false);
  }),
  fc.tuple(anyPlace, fc.constantFrom(1, 100, 20_000, 100_000)).map(
    ([place, increment]) =>
      (peer: Peer) =>
        peer.grant(place, increment),
  ),
  fc
    .constantFrom(0, 1, 1_000, 65_535, 200_000)
    .map((initial) => (peer: Peer) => peer.settle(initial)),
  anyPlace.map((place) => (peer: Peer) => peer.reset(place)),
  fc.constant((peer: Peer) => peer.answerPings()),
);

property(
  "no more is sent than the peer allows, and everything arrives in its order",
  fc.property(fc.array(anyStep, { minLength: 5, maxLength: 40 }), (steps) => {
    const peer = new Peer();
    for (const step of steps) step(peer);
    peer.finish();
  }),
);
