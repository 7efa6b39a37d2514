/** Bits that flip between two nodes, after the checksums of TCP were computed or verified. */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { joined, type Pieces } from "../../../../src/lib/base/encoding/pieces.ts";
import type { NodeId, Slot } from "../../../../src/lib/base/ids.ts";
import { createEntry } from "../../../../src/paxos/core/model/entry.ts";
import { messageCodec } from "../../../../src/paxos/core/model/message-codec.ts";
import type { PaxosMessage } from "../../../../src/paxos/core/model/messages.ts";
import { encodeMessages, encodeRequest } from "../../../../src/paxos/transport/frames.ts";
import { checksumOf } from "../../../../src/paxos/transport/message-encoder.ts";
import { resolvePeerTransportOptions } from "../../../../src/paxos/transport/options.ts";
import { StreamTransport } from "../../../../src/paxos/transport/stream-transport.ts";
import type { PeerStream, StreamHandler } from "../../../../src/paxos/transport/wire.ts";
import { IdleTimers } from "../../../../src/testing/failover/idle-timers.ts";
import { helloOf, ReceivedLog } from "../../../support/wire/peer-raw.ts";

const BALLOT = { round: 7, prio: 0, node: 1 as NodeId };
const ACCEPTED: PaxosMessage = {
  type: "accepted",
  ballot: BALLOT,
  through: 100_000 as Slot,
  cut: 0,
};

class CountingLog extends ReceivedLog {
  damaged = 0;

  onDamaged(): void {
    this.damaged += 1;
  }
}

let received: CountingLog;
let transport: StreamTransport;
let stream: StreamHandler;

function connect(): StreamHandler {
  const silent: PeerStream = { write: () => {}, end: () => {}, destroy: () => {} };
  const handler = transport.accept(silent);
  handler.onFrame(encodeRequest(helloOf(2, 1)));
  return handler;
}

beforeEach(() => {
  received = new CountingLog();
  transport = new StreamTransport({
    claim: helloOf(1, 1).identity,
    receiver: received,
    settings: resolvePeerTransportOptions(),
    timers: new IdleTimers(),
    wire: {
      address: "one",
      dial: () => ({ write() {}, end() {}, destroy() {} }),
      isOpen: async () => true,
      close() {},
    },
  });
  stream = connect();
});
afterEach(() => void transport.abandon());

function framed(message: Pieces, checksum = checksumOf(message)): Uint8Array {
  return joined(encodeMessages([message], false, [checksum]));
}

/** All copies of `bytes` with one flipped bit. */
function* flipped(bytes: Uint8Array): Generator<Uint8Array> {
  for (let bit = 0; bit < bytes.length * 8; bit++) {
    const copy = new Uint8Array(bytes);
    copy[bit >> 3] = (copy[bit >> 3] ?? 0) ^ (1 << (bit & 7));
    yield copy;
  }
}

test("a vote with a flipped bit is dropped, counted and reported, and later ones arrive", () => {
  const vote = messageCodec.encode(ACCEPTED);
  let flips = 0;
  for (const damaged of flipped(vote)) {
    stream.onFrame(framed([damaged], checksumOf([vote])));
    flips += 1;
  }
  expect(received.messages).toEqual([]);
  expect(received.damaged).toBe(flips);
  expect(received.problems.map(({ node, detail }) => `${node}: ${detail}`)).toEqual([
    "2: node 1 dropped a message from node 2 that was damaged on its way: its checksum does not match",
  ]);
  stream.onFrame(framed([vote]));
  expect(received.messages).toEqual([ACCEPTED]);
});

test("no flipped bit in a frame turns it into a different vote", () => {
  for (const damaged of flipped(framed([messageCodec.encode(ACCEPTED)]))) {
    connect().onFrame(damaged);
    for (const message of received.messages.splice(0)) expect(message).toEqual(ACCEPTED);
  }
});

test("a message without a checksum is refused", () => {
  stream.onFrame(joined(encodeMessages([[messageCodec.encode(ACCEPTED)]], false, [])));
  expect(received.messages).toEqual([]);
  expect(received.problems).toMatchObject([{ node: 2, fault: "malformed" }]);
});

describe("a long message", () => {
  const message: PaxosMessage = {
    type: "accept",
    ballot: BALLOT,
    base: 0 as Slot,
    baseChain: 0,
    entries: [
      createEntry({
        slot: 1 as Slot,
        origin: BALLOT,
        kind: "app",
        payload: new Uint8Array(100_000).fill(1),
        previousChain: 0,
      }),
    ],
    decidedThrough: 0 as Slot,
  };

  test.each([
    ["its checksum", 10],
    ["its checksum", -1],
    ["the entry's checksum", 50_000],
  ])("is dropped because of %s if byte %d is wrong", (_, at) => {
    const bytes = messageCodec.encode(message);
    const damaged = new Uint8Array(bytes);
    const place = at < 0 ? bytes.length + at : at;
    damaged[place] = (damaged[place] ?? 0) ^ 1;
    stream.onFrame(framed([damaged], checksumOf([bytes])));
    expect(received.messages).toEqual([]);
    expect(received.problems).toHaveLength(1);
    stream.onFrame(framed(messageCodec.encodePieces(message)));
    expect(received.messages).toEqual([message]);
  });
});
