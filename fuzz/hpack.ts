/**
 * Fuzzes the header blocks of a connection. Each block must be decoded or rejected as RFC 7541
 * specifies, even if it is repeated and the decoder may have cached it.
 */
import * as fc from "fast-check";
import { encodeFields } from "../src/lib/http2/hpack/encoder.ts";
import { fromHex } from "../test/support/decoding.ts";
import { anyBlock, checkDecoding } from "../test/support/wire/plain-hpack.ts";
import { main } from "./harness.ts";

const LIST_MAX = 8192;
const REQUEST = encodeFields([
  [":method", "POST"],
  [":path", "/tsoracle.v1.TsoService/GetTs"],
  ["content-type", "application/grpc"],
  ["grpc-timeout", "5S"],
]);
/** RFC 7541, C.4 and C.6: Huffman coding and the dynamic table (256 octets in C.6). */
const EXAMPLES = [
  [
    "828684418cf1e3c2e5f23a6ba0ab90f4ff",
    "828684be5886a8eb10649cbf",
    "828785bf408825a849e95ba97d7f8925a849e95bb8e8b4bf",
  ],
  [
    "3fe101488264025885aec3771a4b6196d07abe941054d444a8200595040b8166e082a62d1bff6e919d29ad171863c78f0b97c8e9ae82ae43d3",
    "4883640effc1c0bf",
  ],
].map((blocks) => blocks.map(fromHex));
const connections = await fc.sample(fc.array(anyBlock, { minLength: 1, maxLength: 4 }), {
  numRuns: 1_000,
  seed: 1,
});
const inputs = [[REQUEST], ...EXAMPLES, ...connections].map((blocks) =>
  Uint8Array.from(blocks.flatMap((block) => [block.length >> 8, block.length & 0xff, ...block])),
);

await main({
  name: "hpack",
  corpus: inputs.filter(({ length }) => length < 1_000), // the plain decoder is slow
  // Table size updates, field types, the newest entries, long integers and a Huffman EOS.
  words: [
    "20",
    "3fe11f",
    "3f01",
    "40",
    "00",
    "10",
    "7e",
    "be",
    "bf",
    "ff00",
    "ffffffff7f",
    "ffffffffff7f",
    "84ffffffff",
  ].map(fromHex),
  run: (bytes) => {
    const blocks = split(bytes);
    checkDecoding(blocks, LIST_MAX);
    // The decoder caches a block from its third occurrence until another block changes the table.
    const repeated = blocks.flatMap((block) => [block, block, block]);
    checkDecoding([...repeated, ...repeated], LIST_MAX);
  },
});

/** Splits the input into blocks, each of which has a two-byte length prefix. */
function split(bytes: Uint8Array): Uint8Array[] {
  const blocks: Uint8Array[] = [];
  for (let at = 0; at < bytes.length;) {
    const from = at + 2;
    at = from + (bytes[at] ?? 0) * 256 + (bytes[at + 1] ?? 0);
    blocks.push(bytes.subarray(from, at));
  }
  return blocks;
}
