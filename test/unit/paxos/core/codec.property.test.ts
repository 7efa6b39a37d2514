import * as fc from "fast-check";
import { Packr } from "msgpackr";
import { describe, expect, test } from "vitest";
import type { Slot } from "../../../../src/lib/base/ids.ts";
import { BALLOT_ZERO } from "../../../../src/paxos/core/model/ballot.ts";
import { configurationCodec } from "../../../../src/paxos/core/model/configuration.ts";
import {
  continues,
  createEntry,
  decodeEntry,
  type Entry,
} from "../../../../src/paxos/core/model/entry.ts";
import { imageCodec } from "../../../../src/paxos/core/model/image-codec.ts";
import { messageCodec } from "../../../../src/paxos/core/model/message-codec.ts";
import type { PaxosMessage } from "../../../../src/paxos/core/model/messages.ts";
import {
  MESSAGE_BYTES_MAX,
  MESSAGE_ENTRIES_MAX,
} from "../../../../src/paxos/core/model/options.ts";
import { listCodecProperties } from "../../../support/paxos/codec-properties.ts";
import {
  anyConfiguration,
  anyEntries,
  anyEntry,
  anyImage,
  anyMessage,
  anyMessageOf,
  type LogRange,
  MESSAGE_TYPES,
} from "../../../support/paxos/paxos-values.ts";
import { property } from "../../../support/property.ts";

for (const type of MESSAGE_TYPES) {
  property(
    `a message of type ${type} is decoded as it was encoded`,
    fc.property(anyMessageOf(type), (message) => {
      const encoded = messageCodec.encode(message);
      for (const source of [encoded, Buffer.from(encoded)]) {
        expect(messageCodec.decode(source)).toEqual(message);
      }
    }),
  );
}

for (const [name, check] of [
  ...listCodecProperties("a message", messageCodec, anyMessage),
  ...listCodecProperties("an image", imageCodec, anyImage),
  ...listCodecProperties("a configuration", configurationCodec, anyConfiguration),
]) {
  property(name, check);
}

property(
  "an entry is decoded as it was encoded",
  fc.property(anyEntry, (entry) => {
    expect(decodeEntry(entry.record)).toEqual(entry);
  }),
);

property(
  "an entry continues only the one before it",
  fc.property(anyEntries, ({ baseChain, entries }) => {
    const chains = [baseChain, ...entries.map(({ chain }) => chain)];
    for (const [index, entry] of entries.entries()) {
      chains.forEach((chain, after) => {
        expect(continues(chain, entry)).toBe(chain === chains[index] || after === index);
      });
    }
  }),
);

/**
 * Messages with entries, and their encodings as plain values. With these a test can create bytes
 * that no encoder would write.
 */
const ballot = { round: 1, prio: 0, node: 1 };
const configuration = { version: 0, slot: 0, members: [], nextNodeId: 1 };
const state = {
  accepted: ballot,
  last: 0,
  lastOrigin: ballot,
  decidedThrough: 0,
  decidedOrigin: ballot,
  cut: 0,
};
const b = [1, 0, 1];
const none = [0, 0, [], 1];
const CARRIERS: readonly (readonly [
  type: PaxosMessage["type"],
  message: (piece: LogRange) => object,
  raw: (piece: LogRange) => unknown,
])[] = [
  [
    "promise",
    ({ base, entries }) => ({
      ballot,
      ...state,
      compactedThrough: 0,
      configuration,
      tail: { after: base, entries },
    }),
    ({ base, entries }) => [4, [b, b, 0, b, 0, b, 0, 0, none, [base, recordsOf(entries)]]],
  ],
  [
    "sync",
    ({ base, entries }) => ({
      ballot,
      base,
      baseOrigin: ballot,
      entries,
      floor: base,
      decidedThrough: 0,
    }),
    ({ base, entries }) => [6, [b, base, b, recordsOf(entries), base, 0]],
  ],
  [
    "accept",
    (piece) => ({ ballot, ...piece, decidedThrough: 0 }),
    ({ base, baseChain, entries }) => [8, [b, base, baseChain, recordsOf(entries), 0]],
  ],
  [
    "fetch-reply",
    ({ base, entries }) => ({ id: { boot: 1, count: 1 }, after: base, entries, decidedThrough: 0 }),
    ({ base, entries }) => [14, [[1, 1], base, recordsOf(entries), 0, null, null]],
  ],
];
const packer = new Packr({ useRecords: false });

describe.each(CARRIERS)("entries in a message of type %s", (type, messageOf, raw) => {
  const encodeUnchecked = (piece: LogRange): Uint8Array => packer.pack([1, raw(piece)]);
  const refused = (piece: LogRange): void => {
    expect(() => messageCodec.encode({ type, ...messageOf(piece) } as PaxosMessage)).toThrow(
      "TSO_WRONG_FORMAT: expected",
    );
    expect(() => messageCodec.decode(encodeUnchecked(piece))).toThrow(
      "TSO_WRONG_FORMAT: a paxos message is malformed",
    );
  };

  property(
    `are refused in the ${type} unless they follow its base and each other`,
    fc.property(
      anyEntries.filter(({ entries }) => entries.length >= 3),
      fc.nat(),
      (piece, drawn) => {
        const { base, entries } = piece;
        expect(messageCodec.decode(encodeUnchecked(piece)), "in order they are read").toEqual({
          type,
          ...messageOf(piece),
        });

        refused({ ...piece, base: (base + 1) as Slot });
        if (base > 0) refused({ ...piece, base: (base - 1) as Slot });
        const at = drawn % entries.length;
        refused({ ...piece, entries: entries.toReversed() });
        refused({ ...piece, entries: entries.toSpliced(at, 0, ...entries.slice(at, at + 1)) });
        if (at < entries.length - 1) refused({ ...piece, entries: entries.toSpliced(at, 1) });
        // The entries come from another log, or are one slot too late. Only an accept carries the
        // chain that its first entry must continue.
        if (at > 0 || type === "accept") {
          refused({ ...piece, entries: rebuilt(piece, { at, flip: 1, skip: 0 }) });
        }
        refused({ ...piece, entries: rebuilt(piece, { at, flip: 0, skip: 1 }) });
      },
    ),
  );

  property(
    `are refused in the ${type} if any of their bits is flipped`,
    fc.property(
      anyEntries.filter(({ entries }) => entries.length >= 1),
      fc.nat(),
      fc.nat(),
      (piece, drawn, bit) => {
        const at = drawn % piece.entries.length;
        const damaged = piece.entries.map((entry, index) => {
          if (index !== at) return entry;
          const place = (bit >> 3) % entry.record.length;
          return {
            ...entry,
            record: entry.record.map((byte, i) => (i === place ? byte ^ (1 << (bit & 7)) : byte)),
          };
        });
        expect(() => messageCodec.decode(encodeUnchecked({ ...piece, entries: damaged }))).toThrow(
          "TSO_WRONG_FORMAT: a paxos message is malformed",
        );
      },
    ),
  );

  test("are refused if there are too many, and the error names the limit", () => {
    const crowd = new Array<Entry>(MESSAGE_ENTRIES_MAX + 1).fill(
      createEntry({
        slot: 1 as Slot,
        origin: BALLOT_ZERO,
        kind: "app",
        payload: new Uint8Array(),
        previousChain: 0,
      }),
    );
    const piece: LogRange = { base: 0 as Slot, baseChain: 0, entries: crowd };
    const why = `expected a list of at most ${MESSAGE_ENTRIES_MAX}, got a list of ${MESSAGE_ENTRIES_MAX + 1}`;
    const cause = expect.objectContaining({ message: expect.stringContaining(why) });
    expect(() => messageCodec.decode(encodeUnchecked(piece))).toThrow(
      expect.objectContaining({ cause }),
    );
  });
});

test("a sync without the whole adopted tail is refused (INV-6)", () => {
  const sync = (floor: number): PaxosMessage =>
    ({
      type: "sync",
      ballot,
      base: 4,
      baseOrigin: ballot,
      entries: [],
      floor,
      decidedThrough: 0,
    }) as unknown as PaxosMessage;
  expect(messageCodec.decode(messageCodec.encode(sync(4)))).toEqual(sync(4));
  expect(() => messageCodec.encode(sync(5))).toThrow(
    "TSO_WRONG_FORMAT: expected entries up to slot 5, got entries up to slot 4",
  );
  expect(() => messageCodec.decode(packer.pack([1, [6, [b, 4, b, [], 5, 0]]]))).toThrow(
    "TSO_WRONG_FORMAT: a paxos message is malformed",
  );
});

test("a message that is too long is refused before it is decoded, and the error names the limit", () => {
  const why = `a paxos message of ${MESSAGE_BYTES_MAX + 1} bytes is above the limit of ${MESSAGE_BYTES_MAX}`;
  expect(() => messageCodec.decode(new Uint8Array(MESSAGE_BYTES_MAX + 1))).toThrow(
    `TSO_WRONG_FORMAT: ${why}`,
  );
});

describe("a number, reason or type outside its range is neither encoded nor decoded", () => {
  const most = Number.MAX_SAFE_INTEGER;
  const raw = (message: unknown) => packer.pack([1, message]);
  const decide = (round: unknown, prio: unknown, node: unknown, through: unknown) =>
    raw([11, [[round, prio, node], through]]);

  test("the greatest values in range are decoded", () => {
    const edge = {
      type: "decide",
      ballot: { round: most, prio: 0xffff, node: 0xffff_ffff },
      decidedThrough: most,
    };
    expect(messageCodec.decode(decide(most, 0xffff, 0xffff_ffff, most))).toEqual(edge);
  });

  const valid = raw([11, [b, 1]]);
  const withRole = (role: number) => {
    const member = (id: number, role: number) => [id, Buffer.from(`${id}`), role, Buffer.of(), 0];
    return raw([4, [b, b, 0, b, 0, b, 0, 0, [0, 0, [member(1, 0), member(2, role)], 3], null]]);
  };

  test.each<readonly [string, bytes: Uint8Array, control: Uint8Array]>([
    ["a round of 54 bits", decide(most + 1, 0, 1, 1), decide(most, 0, 1, 1)],
    ["a round that is a fraction", decide(0.5, 0, 1, 1), decide(1, 0, 1, 1)],
    ["a round in 64 bits", decide(2n ** 40n, 0, 1, 1), decide(2 ** 40, 0, 1, 1)],
    ["a negative round", decide(-1, 0, 1, 1), decide(0, 0, 1, 1)],
    ["a prio of 17 bits", decide(1, 0x1_0000, 1, 1), decide(1, 0xffff, 1, 1)],
    ["a node of 33 bits", decide(1, 0, 0x1_0000_0000, 1), decide(1, 0, 0xffff_ffff, 1)],
    ["a slot below 0", decide(1, 0, 1, -1), decide(1, 0, 1, 0)],
    ["no ballot", raw([11, [null, 1]]), valid],
    ["a field too few", raw([11, [b]]), valid],
    ["a field too many", raw([11, [b, 1, null]]), valid],
    ["an unknown reason", raw([5, [b, 5, b, 0]]), raw([5, [b, 0, b, 0]])],
    ["a cut of 33 bits", raw([9, [b, 1, 0x1_0000_0000]]), raw([9, [b, 1, 0xffff_ffff]])],
    [
      "a chain of 33 bits",
      raw([8, [b, 1, 0x1_0000_0000, [], 0]]),
      raw([8, [b, 1, 0xffff_ffff, [], 0]]),
    ],
    [
      "a number for a boolean",
      raw([2, [1, b, null, 1, true, 0, 0, 0, null, 0, null]]),
      raw([2, [1, b, null, true, true, 0, 0, 0, null, 0, null]]),
    ],
    [
      "a string instead of a record",
      raw([8, [b, 0, 0, ["a record"], 0]]),
      raw([8, [b, 0, 0, [], 0]]),
    ],
    [
      "one record for a list",
      raw([8, [b, 0, 0, new Uint8Array(38), 0]]),
      raw([8, [b, 0, 0, [], 0]]),
    ],
    ["an unknown role", withRole(2), withRole(1)],
  ])("%s", (_, bytes, control) => {
    expect(() => messageCodec.decode(control)).not.toThrow();
    expect(() => messageCodec.decode(bytes)).toThrow(
      "TSO_WRONG_FORMAT: a paxos message is malformed",
    );
  });

  // A known type with other fields is malformed too, so only the cause shows that a type is unknown.
  test.each([0, 22])("the unknown type %i", (type) => {
    const cause = expect.objectContaining({ message: expect.stringContaining("a known tag") });
    expect(() => messageCodec.decode(raw([type, [b, 1]]))).toThrow(
      expect.objectContaining({ code: "TSO_WRONG_FORMAT", cause }),
    );
  });

  test.each([
    { round: most + 1 },
    { round: -1 },
    { prio: 0x1_0000 },
    { node: 0x1_0000_0000 },
    { node: 0.5 },
  ])("%o is not encoded", (part) => {
    const message = {
      type: "decide",
      ballot: { ...ballot, ...part },
      decidedThrough: 0,
    } as unknown as PaxosMessage;
    expect(() => messageCodec.encode(message)).toThrow("TSO_WRONG_FORMAT: expected a whole number");
  });
});

test("a decoded message shares no memory with its bytes, nor one entry with another", async () => {
  const [first] = await fc.sample(
    anyEntries.filter(({ entries }) => entries.length === 3),
    { numRuns: 1, seed: 1 },
  );
  if (first === undefined) throw new Error("a sample of one has one");
  const message = {
    type: "accept",
    ballot,
    ...first,
    decidedThrough: 0,
  } as unknown as PaxosMessage;
  const encoded = messageCodec.encode(message);
  const decoded = messageCodec.decode(encoded);
  encoded.fill(0);
  expect(decoded).toEqual(message);
  const buffers =
    decoded.type === "accept" ? decoded.entries.map(({ record }) => record.buffer) : [];
  expect(new Set(buffers).size).toBe(3);
  expect(buffers.map(({ byteLength }) => byteLength)).toEqual(
    first.entries.map(({ record }) => record.length),
  );
});

/**
 * Replaces the entries of `piece` from `at` on: they are `skip` slots later, and follow an entry
 * whose chain differs in the bits of `flip`.
 */
function rebuilt(
  { baseChain, entries }: LogRange,
  { at, flip, skip }: { readonly at: number; readonly flip: number; readonly skip: number },
): Entry[] {
  const result = entries.slice(0, at);
  for (const { slot, ...entry } of entries.slice(at)) {
    const before = result.at(-1)?.chain ?? baseChain;
    const previousChain = result.length === at ? (before ^ flip) >>> 0 : before;
    result.push(createEntry({ ...entry, slot: (slot + skip) as Slot, previousChain }));
  }
  return result;
}

function recordsOf(entries: readonly Entry[]): readonly Uint8Array[] {
  return entries.map(({ record }) => record);
}
