/**
 * Fuzzes the records, configurations, images and operations that are read from disk. Each input
 * must be rejected with TSO_WRONG_FORMAT, or yield a valid value of its type.
 */
import { isDeepStrictEqual } from "node:util";
import { crc32 } from "node:zlib";
import * as fc from "fast-check";
import { OracleError } from "../src/lib/base/errors.ts";
import type { NodeId } from "../src/lib/base/ids.ts";
import { configurationCodec } from "../src/paxos/core/model/configuration.ts";
import { createEntry, decodeEntry } from "../src/paxos/core/model/entry.ts";
import { imageCodec } from "../src/paxos/core/model/image-codec.ts";
import type { Founding } from "../src/paxos/forming/founding.ts";
import { stateCodec } from "../src/paxos/storage/journal-reader.ts";
import { decodeOp, encodeOp } from "../src/paxos/storage/log-ops.ts";
import {
  anyConfiguration,
  anyEntries,
  anyEntry,
  anyImage,
  checkPaxosDecoder,
} from "../test/support/paxos/paxos-values.ts";
import { main } from "./harness.ts";

const sample = { numRuns: 200, seed: 1 };
const images = await fc.sample(anyImage, sample);
const founders = [1, 2].map((id) => ({
  id: id as NodeId,
  address: `10.0.0.${id}:7000`,
  storageId: `d${id}`.repeat(16),
}));
const charter = { clusterId: "c1".repeat(16), founders };
const UNFORMED: Founding = { type: "unformed" };
const foundings: readonly Founding[] = [
  UNFORMED,
  { type: "pledged", charter },
  { type: "formed", charter },
];

await main({
  name: "paxos-records",
  corpus: [
    ...(await fc.sample(anyEntry, sample)).map(({ record }) => record),
    ...(await fc.sample(anyConfiguration, sample)).map((configuration) =>
      configurationCodec.encode(configuration),
    ),
    ...images.map((image) => imageCodec.encode(image)),
    ...images.map((image, boot) =>
      stateCodec.encode({
        node: 2 as NodeId,
        boot,
        founding: foundings[boot % 3] ?? UNFORMED,
        image,
      }),
    ),
    ...(await fc.sample(anyEntries, sample)).map(({ entries }) =>
      encodeOp({ type: "append", entries }),
    ),
    ...images.flatMap(
      ({ last: slot, lastOrigin: origin, lastChain: chain }, index): Uint8Array[] => [
        encodeOp({ type: "truncate", from: slot, last: slot }),
        encodeOp({ type: "install", point: { slot, origin, chain }, keepTail: index % 2 === 0 }),
      ],
    ),
  ],
  // The limits of 64-bit numbers, little-endian, and of msgpack's numbers.
  words: [
    "ffffffffffff1f00",
    "0000000000002000",
    "ffffffffffffffff",
    "cb8000000000000000",
    "cb433fffffffffffff",
    "c0",
    "d67000000001",
  ].map((hex) => new Uint8Array(Buffer.from(hex, "hex"))),
  run: (bytes) => {
    checkPaxosDecoder(configurationCodec, bytes);
    checkPaxosDecoder(imageCodec, bytes);
    checkPaxosDecoder(stateCodec, bytes);
    checkRecord(bytes);
    checkOp(bytes);
    if (bytes.length >= 38) checkRecord(repaired(bytes));
    // an append of one record
    if (bytes.length >= 46) {
      checkOp(Uint8Array.of(2, 0, 0, 0, 1, 0, 0, 0, ...repaired(bytes.subarray(8))));
    }
  },
});

function checkRecord(bytes: Uint8Array): void {
  const entry = unlessRefused(() => decodeEntry(bytes));
  if (entry === undefined) return;
  const { slot, origin, kind, payload } = entry;
  for (const number of [slot, origin.round, origin.prio, origin.node]) {
    if (!Number.isSafeInteger(number) || number < 0) {
      throw new Error(`${number} is not a non-negative safe integer`);
    }
  }
  if (slot < 1) throw new Error("a slot is below 1");
  // The fields determine all bytes of a record except its chain checksum, which covers the records
  // before it.
  const again = createEntry({ slot, origin, kind, payload, previousChain: 0 });
  if (!isDeepStrictEqual(again.record.subarray(0, -8), bytes.subarray(0, -8))) {
    throw new Error("two different records have the same fields");
  }
}

function checkOp(bytes: Uint8Array): void {
  const op = unlessRefused(() => decodeOp(bytes));
  if (op === undefined || isDeepStrictEqual(decodeOp(encodeOp(op)), op)) return;
  throw new Error("an operation does not encode and decode to itself");
}

function unlessRefused<T>(decode: () => T): T | undefined {
  try {
    return decode();
  } catch (error) {
    if (error instanceof OracleError && error.code === "TSO_WRONG_FORMAT") return undefined;
    throw error;
  }
}

/** Gives a record a valid magic, length and checksum, which mutations would rarely produce. */
function repaired(bytes: Uint8Array): Uint8Array {
  const record = new Uint8Array(bytes);
  const view = new DataView(record.buffer);
  record[0] = 0xe7;
  view.setUint32(26, record.length - 38, true);
  view.setUint32(record.length - 4, crc32(record.subarray(0, -4)), true);
  return record;
}
