/**
 * The forming messages, and the forming state on disk: valid values are decoded as they were
 * encoded, and invalid ones are refused in both directions.
 */
import * as fc from "fast-check";
import { Packr } from "msgpackr";
import { describe, expect, test } from "vitest";
import { type Codec, createCodec } from "../../../../src/lib/base/encoding/shape.ts";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import { FOUNDER_ID_MAX } from "../../../../src/lib/base/ids.ts";
import { ADDRESS_LENGTH_MAX } from "../../../../src/paxos/core/model/configuration.ts";
import { type Charter, charterCodec } from "../../../../src/paxos/forming/charter.ts";
import { type Founding, foundingShape } from "../../../../src/paxos/forming/founding.ts";
import {
  type FormingMessage,
  formingCodec,
  type ListedNode,
} from "../../../../src/paxos/forming/messages.ts";
import { fromHex, toHex } from "../../../support/decoding.ts";
import { listCodecProperties } from "../../../support/paxos/codec-properties.ts";
import { anyConfiguration } from "../../../support/paxos/paxos-values.ts";
import { property } from "../../../support/property.ts";

const foundingCodec: Codec<Founding> = createCodec("a founding", 1, foundingShape);

const anyRandomId = fc.string({
  unit: fc.constantFrom(..."0123456789abcdef"),
  minLength: 32,
  maxLength: 32,
});
const anyAddress = fc.oneof(
  fc.string({ unit: "binary", maxLength: 20 }),
  fc.constantFrom("", "10.0.0.1:4321", "a".repeat(ADDRESS_LENGTH_MAX)),
);
const anyFounderId = fc.oneof(
  fc.integer({ min: 1, max: 300 }),
  fc.integer({ min: 1, max: FOUNDER_ID_MAX }),
  fc.constant(FOUNDER_ID_MAX),
) as fc.Arbitrary<NodeId>;
const anyFounder = fc.record({ id: anyFounderId, storageId: anyRandomId, address: anyAddress });
const anyCharter: fc.Arbitrary<Charter> = fc.record({
  clusterId: anyRandomId,
  founders: fc
    .uniqueArray(anyFounder, {
      minLength: 1,
      maxLength: 7,
      comparator: (a, b) => a.id === b.id || a.storageId === b.storageId,
    })
    .map((founders) => founders.toSorted((a, b) => a.id - b.id)),
});
const anyListed: fc.Arbitrary<ListedNode> = fc.record({
  id: fc.integer({ min: 0, max: 0xffff_ffff }) as fc.Arbitrary<NodeId>,
  address: anyAddress,
});

const anyMessage: fc.Arbitrary<FormingMessage> = fc.oneof(
  fc.record(
    {
      type: fc.constant("form-hello" as const),
      list: fc.array(anyListed, { maxLength: 7 }),
      heard: anyRandomId,
    },
    { requiredKeys: ["type", "list"] },
  ),
  fc.record({ type: fc.constant("form-pledge" as const), charter: anyCharter }),
  fc.record({
    type: fc.constantFrom("pledged" as const, "conflict" as const),
    clusterId: anyRandomId,
  }),
  fc.record({
    type: fc.constant("formed" as const),
    charter: anyCharter,
    configuration: anyConfiguration,
  }),
);
const anyFounding: fc.Arbitrary<Founding> = fc.oneof(
  fc.constant({ type: "unformed" } as const),
  fc.record({ type: fc.constantFrom("pledged" as const, "formed" as const), charter: anyCharter }),
);

for (const [name, check] of [
  ...listCodecProperties("a charter", charterCodec, anyCharter),
  ...listCodecProperties("a forming message", formingCodec, anyMessage),
  ...listCodecProperties("a founding", foundingCodec, anyFounding),
]) {
  property(name, check);
}

const idOf = (letter: string): string => letter.repeat(32);
const founder = (id: number, storageId: string, address = `node-${id}:1`) => ({
  id: id as NodeId,
  storageId,
  address,
});

describe("an invalid charter is neither encoded nor decoded", () => {
  const packer = new Packr({ useRecords: false });
  const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);
  /** The bytes that an encoder without checks would write. */
  const unchecked = ({ clusterId, founders }: Charter): Uint8Array =>
    packer.pack([
      1,
      [
        utf8(clusterId),
        founders.map(({ id, storageId, address }) => [id, utf8(storageId), utf8(address)]),
      ],
    ]);

  test("a valid charter from the same unchecked encoder is accepted", () => {
    const good: Charter = {
      clusterId: idOf("c"),
      founders: [founder(1, idOf("a")), founder(FOUNDER_ID_MAX, idOf("b"))],
    };
    expect(charterCodec.decode(unchecked(good))).toEqual(good);
    expect(toHex(charterCodec.encode(good))).toBe(toHex(unchecked(good)));
  });

  test.each<readonly [string, Charter]>([
    ["without founders", { clusterId: idOf("c"), founders: [] }],
    ["with node ID 0", { clusterId: idOf("c"), founders: [founder(0, idOf("a"))] }],
    [
      "with a node ID above the maximum",
      { clusterId: idOf("c"), founders: [founder(FOUNDER_ID_MAX + 1, idOf("a"))] },
    ],
    [
      "with a duplicate node ID",
      { clusterId: idOf("c"), founders: [founder(1, idOf("a")), founder(1, idOf("b"))] },
    ],
    [
      "with unsorted founders",
      { clusterId: idOf("c"), founders: [founder(2, idOf("a")), founder(1, idOf("b"))] },
    ],
    [
      "with a duplicate storage ID",
      { clusterId: idOf("c"), founders: [founder(1, idOf("a")), founder(2, idOf("a"))] },
    ],
    [
      "with eight founders",
      {
        clusterId: idOf("c"),
        founders: Array.from({ length: 8 }, (_, index) => founder(index + 1, idOf(`${index}`))),
      },
    ],
    ["with a short storage ID", { clusterId: idOf("c"), founders: [founder(1, "a")] }],
    [
      "with a cluster ID that is not hexadecimal",
      { clusterId: idOf("g"), founders: [founder(1, idOf("a"))] },
    ],
    ["with an upper-case cluster ID", { clusterId: idOf("C"), founders: [founder(1, idOf("a"))] }],
    [
      "with an address that is too long",
      {
        clusterId: idOf("c"),
        founders: [founder(1, idOf("a"), "a".repeat(ADDRESS_LENGTH_MAX + 1))],
      },
    ],
  ])("%s", (_, charter) => {
    expect(() => charterCodec.encode(charter)).toThrow("TSO_WRONG_FORMAT: expected");
    expect(() => charterCodec.decode(unchecked(charter))).toThrow(
      "TSO_WRONG_FORMAT: a charter is malformed",
    );
    for (const type of ["pledged", "formed"] as const) {
      expect(() => foundingCodec.encode({ type, charter })).toThrow("TSO_WRONG_FORMAT: expected");
    }
    expect(() => formingCodec.encode({ type: "form-pledge", charter })).toThrow(
      "TSO_WRONG_FORMAT: expected",
    );
  });
});

describe("an invalid forming message is refused", () => {
  test("the same messages are accepted within the limits", () => {
    const address = "a".repeat(ADDRESS_LENGTH_MAX);
    const messages: FormingMessage[] = [
      {
        type: "form-hello",
        list: Array.from({ length: 7 }, (_, id) => ({ id: id as NodeId, address })),
      },
      { type: "form-hello", list: [], heard: idOf("a") },
      { type: "pledged", clusterId: idOf("c") },
    ];
    for (const each of messages) {
      expect(formingCodec.decode(formingCodec.encode(each))).toEqual(each);
    }
  });

  test.each<readonly [string, FormingMessage]>([
    [
      "a list of eight nodes",
      {
        type: "form-hello",
        list: Array.from({ length: 8 }, (_, id) => ({ id: id as NodeId, address: "a:1" })),
      },
    ],
    [
      "an address that is too long",
      {
        type: "form-hello",
        list: [{ id: 1 as NodeId, address: "a".repeat(ADDRESS_LENGTH_MAX + 1) }],
      },
    ],
    ["an empty storage ID", { type: "form-hello", list: [], heard: "" }],
    ["an empty cluster ID", { type: "pledged", clusterId: "" }],
  ])("%s", (_, message) => {
    expect(() => formingCodec.encode(message)).toThrow("TSO_WRONG_FORMAT: expected");
  });
});

/**
 * Different releases exchange these messages. A change of a row is a change of the format and needs
 * a new version.
 */
test("every message has the expected bytes", () => {
  const charter: Charter = { clusterId: idOf("c"), founders: [founder(1, idOf("a"), "a:1")] };
  const cluster = `c420${"63".repeat(32)}`;
  const disk = `c420${"61".repeat(32)}`;
  const address = "c403613a31";
  const rows: readonly (readonly [FormingMessage, string])[] = [
    [
      { type: "form-hello", list: [{ id: 1 as NodeId, address: "a:1" }] },
      `9201920192919201${address}c0`,
    ],
    [{ type: "form-hello", list: [], heard: idOf("a") }, `920192019290${disk}`],
    [{ type: "form-pledge", charter }, `920192029192${cluster}919301${disk}${address}`],
    [{ type: "pledged", clusterId: idOf("c") }, `9201920391${cluster}`],
    [{ type: "conflict", clusterId: idOf("c") }, `9201920491${cluster}`],
    [
      {
        type: "formed",
        charter,
        configuration: { version: 0, slot: 0 as never, members: [], nextNodeId: 1 as NodeId },
      },
      `920192059292${cluster}919301${disk}${address}9400009001`,
    ],
  ];
  for (const [message, hex] of rows) {
    expect(toHex(formingCodec.encode(message))).toBe(hex);
    expect(formingCodec.decode(fromHex(hex))).toEqual(message);
  }
});
