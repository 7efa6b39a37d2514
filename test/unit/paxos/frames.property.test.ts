/** The identities that open a peer stream: valid ones arrive unchanged, others are refused. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { joined } from "../../../src/lib/base/encoding/pieces.ts";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import {
  type Claim,
  ConnectRequest,
  ConnectResponse,
  Lane as WireLane,
} from "../../../src/lib/gen/tsoracle/paxos/v1/peer.ts";
import {
  decodeRequest,
  decodeResponse,
  encodeMessages,
  encodeRequest,
  encodeResponse,
  FRAME_BYTES,
  FRAME_BYTES_MAX,
  type HelloFrame,
  type WelcomeFrame,
} from "../../../src/paxos/transport/frames.ts";
import {
  CHANNEL_NAME_MAX,
  CHANNELS_MAX,
  FORMATS_MAX,
  LANES,
  type PeerIdentity,
  PREDECESSORS_MAX,
} from "../../../src/paxos/transport/transport.ts";
import { property } from "../../support/property.ts";

const u32 = fc.integer({ min: 1, max: 0xffff_ffff });
const id = fc.stringMatching(/^[0-9a-f]{32}$/);
/** A channel name. The limit counts UTF-16 units, and a character may take two. */
const name = fc.string({ unit: "binary", minLength: 1, maxLength: CHANNEL_NAME_MAX / 2 });
const identity: fc.Arbitrary<PeerIdentity> = fc.record({
  node: u32.map((node) => node as NodeId),
  storageId: id,
  boot: fc.maxSafeNat(),
  nonce: fc.maxSafeNat(),
  clusterId: fc.option(id, { nil: undefined }),
  channels: fc.array(name, { maxLength: 8 }),
  formats: fc.array(u32, { maxLength: FORMATS_MAX }),
  predecessors: fc.option(fc.array(id, { minLength: 1, maxLength: PREDECESSORS_MAX }), {
    nil: undefined,
  }),
});
const hello: fc.Arbitrary<HelloFrame> = fc.record({
  type: fc.constant("hello"),
  version: u32,
  identity,
  toNode: u32,
  lane: fc.constantFrom(...LANES),
});
const welcome: fc.Arbitrary<WelcomeFrame> = fc.record({
  type: fc.constant("welcome"),
  version: u32,
  identity,
});

property(
  "a hello and a welcome arrive unchanged",
  fc.property(hello, welcome, (asked, answered) => {
    expect(decodeRequest(encodeRequest(asked))).toEqual(asked);
    expect(decodeResponse(encodeResponse(answered))).toEqual(answered);
  }),
);

/** Part of a message, sometimes long enough to be sent as a separate chunk. */
const piece = fc
  .oneof(fc.nat(20), fc.integer({ min: 100, max: 20_000 }))
  .map((length) => Uint8Array.from({ length }, (_, at) => at));

property(
  "messages are framed as the generated code does it, and their parts are views into the frame",
  fc.property(
    fc.array(fc.array(piece, { maxLength: 4 }), { minLength: 1, maxLength: 6 }),
    fc.boolean(),
    fc.iterator(fc.nat(0xffff_ffff), { minLength: Infinity }),
    (messages, unfinished, sums) => {
      const parts = messages.map((pieces) => Buffer.from(joined(pieces)));
      const ended = parts.length - (unfinished ? 1 : 0);
      const checksums = [...sums.take(ended)];
      const frame = joined(encodeMessages(messages, unfinished, checksums));
      const generated = encodeRequest({ type: "messages", parts, unfinished, checksums });
      expect(Buffer.compare(frame, generated)).toBe(0);
      const read = decodeRequest(frame);
      expect(read).toMatchObject({ type: "messages", unfinished, checksums });
      const found = read?.type === "messages" ? read.parts : [];
      expect(found.map((part) => Buffer.from(part))).toEqual(parts);
      expect(found.every(({ buffer }) => buffer === frame.buffer)).toBe(true);
    },
  ),
);

property(
  "a refusal keeps the identity of a successor",
  fc.property(identity, (successor) => {
    const refusal = { type: "refusal", fault: "wrong-cluster", detail: "why", successor } as const;
    expect(decodeResponse(encodeResponse(refusal))).toEqual(refusal);
  }),
);

test("a count of frames beyond 2^53 is refused, not rounded", () => {
  const heard = (frames: bigint) =>
    decodeResponse(ConnectResponse.encode({ heard: { frames } }).finish());
  expect(heard(2n ** 53n - 1n)).toEqual({ type: "heard", frames: 2 ** 53 - 1 });
  expect(heard(2n ** 53n)).toBeUndefined();
});

describe("the channels of an identity", () => {
  const longest = "\u{ffff}".repeat(CHANNEL_NAME_MAX);
  const said = (channels: string[]): readonly Buffer[] => {
    const own: Claim = {
      node: 2,
      storageId: "d".repeat(32),
      boot: 1n,
      nonce: 1n,
      clusterId: "",
      channels,
      formats: [],
      address: "",
      endpoint: "",
      predecessors: [],
      release: Buffer.alloc(0),
    };
    return [
      Buffer.from(
        ConnectRequest.encode({
          hello: { version: 1, claim: own, toNode: 1, lane: WireLane.LANE_BULK },
        }).finish(),
      ),
      Buffer.from(ConnectResponse.encode({ welcome: { version: 1, claim: own } }).finish()),
    ];
  };

  test("fit into a frame, with the largest number and length allowed", () => {
    const [asked = Buffer.alloc(0), answered = Buffer.alloc(0)] = said(
      Array.from({ length: CHANNELS_MAX }, () => longest),
    );
    expect(decodeRequest(asked)).toMatchObject({
      type: "hello",
      identity: { channels: { length: CHANNELS_MAX } },
    });
    expect(decodeResponse(answered)).toMatchObject({
      type: "welcome",
      identity: { channels: { length: CHANNELS_MAX } },
    });
    expect(asked.length).toBeLessThan(FRAME_BYTES_MAX - FRAME_BYTES);
  });

  test.each<[what: string, channels: string[]]>([
    ["one too many", Array.from({ length: CHANNELS_MAX + 1 }, () => "a")],
    ["a name that is too long", ["app", `${longest}a`]],
    ["an empty name", ["app", ""]],
  ])("make the identity malformed if there is %s", (_, channels) => {
    const [asked = Buffer.alloc(0), answered = Buffer.alloc(0)] = said(channels);
    expect(decodeRequest(asked)).toBeUndefined();
    expect(decodeResponse(answered)).toBeUndefined();
  });
});
