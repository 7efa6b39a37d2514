/**
 * Fuzzes the messages between nodes. Each input must be rejected with TSO_WRONG_FORMAT, or yield a
 * valid message that survives a round trip.
 */
import { crc32 } from "node:zlib";
import * as fc from "fast-check";
import { Packr, Unpackr } from "msgpackr";
import { messageCodec } from "../src/paxos/core/model/message-codec.ts";
import { fromHex } from "../test/support/decoding.ts";
import {
  anyMessageOf,
  checkPaxosDecoder,
  MESSAGE_TYPES,
} from "../test/support/paxos/paxos-values.ts";
import { main } from "./harness.ts";

const packer = new Packr({ useRecords: false });
const unpacker = new Unpackr({ useRecords: false, int64AsType: "bigint" });
/**
 * msgpack values that no message contains, such as nil, maps, strings, fractions, references and
 * extensions, and the largest and smallest numbers that a message can contain.
 */
const WORDS = [
  // Nil, an unused type, booleans, maps, a string, an oversized array and binary, floats.
  "c0 c1 c2 c3 80 81 a0 ddffffffff c6ffffffff cb8000000000000000 cb433fffffffffffff",
  "cb4340000000000000",
  // NaN and integers.
  "cb7ff8000000000000 cf8000000000000000 d3ffffffffffffffff ff cdffff ce00010000 ceffffffff",
  "cf0000000100000000",
  // Extensions: references, big integers, dates, records.
  "d40000 d66900000001 d67000000001 c7094201ffffffffffffffff d6ff00000001 d57240e0 d66200000004",
  "c7027401",
].flatMap((group) => group.split(" ").map(fromHex));

const messages = await Promise.all(
  MESSAGE_TYPES.map((type) => fc.sample(anyMessageOf(type), { numRuns: 20, seed: 1 })),
);

await main({
  name: "paxos-messages",
  corpus: messages.flat().map((message) => messageCodec.encode(message)),
  words: WORDS,
  run: (bytes) => {
    checkPaxosDecoder(messageCodec, bytes);
    const repaired = withRepairedRecords(bytes);
    if (repaired !== undefined) checkPaxosDecoder(messageCodec, repaired);
  },
});

/**
 * Returns the same message with the lengths and checksums of its records repaired. Random mutations
 * would rarely pass the checksums.
 */
function withRepairedRecords(bytes: Uint8Array): Uint8Array | undefined {
  try {
    return packer.pack(repaired(unpacker.unpack(bytes)));
  } catch {
    return undefined; // not msgpack, or a value that msgpack cannot write
  }
}

function repaired(value: unknown): unknown {
  if (!Array.isArray(value)) return value;
  let previousChain: number | undefined;
  return value.map((part) => {
    if (!(part instanceof Uint8Array) || part.length < 38 || part[0] !== 0xe7) {
      return repaired(part);
    }
    const record = new Uint8Array(part);
    const view = new DataView(record.buffer);
    const end = record.length - 8;
    view.setUint32(26, end - 30, true);
    const body = crc32(record.subarray(0, end));
    const link = new Uint8Array(4);
    new DataView(link.buffer).setUint32(0, body, true);
    // The first record keeps its chain checksum, which may then contradict that of the message.
    if (previousChain !== undefined) view.setUint32(end, crc32(link, previousChain), true);
    previousChain = view.getUint32(end, true);
    view.setUint32(end + 4, crc32(record.subarray(end, end + 4), body), true);
    return record;
  });
}
