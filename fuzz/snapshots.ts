/**
 * Fuzzes snapshots: their metadata, their bytes from a disk or a peer, and exports and backups,
 * which have a header. Each input must be rejected with TSO_WRONG_FORMAT, or yield a state that
 * survives a round trip.
 */
import { crc32 } from "node:zlib";
import * as fc from "fast-check";
import type { Codec } from "../src/lib/base/encoding/shape.ts";
import { OracleError } from "../src/lib/base/errors.ts";
import { invariant } from "../src/lib/base/invariant.ts";
import {
  chunkHead,
  SnapshotReader,
  snapshotEnd,
  snapshotHead,
} from "../src/lib/disk/snapshot-format.ts";
import { ExportReader, exportBytes } from "../src/oracle/portable.ts";
import { OracleTables } from "../src/oracle/rules/state.ts";
import type { SnapshotMeta } from "../src/paxos/core/model/snapshot.ts";
import { encodeMeta, readMeta } from "../src/paxos/storage/snapshot-metas.ts";
import { fromHex, repairSnapshot, toHex, unlessWrongFormat } from "../test/support/decoding.ts";
import { backupOf } from "../test/support/oracle/backup.ts";
import { anyClaimChange } from "../test/support/oracle/claim-values.ts";
import { anyChanges } from "../test/support/oracle/oracle-values.ts";
import {
  anyBallot,
  anyConfiguration,
  checkPaxosDecoder,
} from "../test/support/paxos/paxos-values.ts";
import { main } from "./harness.ts";

const HEAD = snapshotHead();
const sample = { numRuns: 40, seed: 1 };
const states = (
  await fc.sample(fc.tuple(anyChanges, fc.array(anyClaimChange, { maxLength: 3 })), sample)
).map((lists) => {
  const tables = new OracleTables();
  for (const change of lists.flat()) tables.change(change);
  return tables;
});
const metas = await fc.sample(
  fc.record({ origin: anyBallot, configuration: anyConfiguration }),
  sample,
);

const metaCodec: Codec<SnapshotMeta> = {
  encode: encodeMeta,
  encodePieces: (meta) => [encodeMeta(meta)],
  decode: (bytes) => {
    const meta = readMeta(bytes);
    if (meta === undefined) throw new OracleError("TSO_WRONG_FORMAT", "its checksum is wrong");
    return meta;
  },
};

await main({
  name: "snapshots",
  corpus: [
    ...states.map((tables) => joined(exportBytes(tables, 1_798_000_000_000))),
    ...(await Promise.all(states.slice(0, 5).map((tables) => backupOf(tables, 1)))),
    joined([HEAD, chunkHead(new Uint8Array()), snapshotEnd(1)]),
    ...metas.map(({ origin, configuration }, index) =>
      encodeMeta({
        id: "5a".repeat(16),
        slot: configuration.slot,
        origin,
        chain: index,
        configuration,
        bytes: index,
        sha256: "1f".repeat(32),
      }),
    ),
  ],
  // Empty chunks, end markers, sizes beyond the limit, and values that occur in state changes.
  words: [
    "0000000000000000",
    "ffffffff01000000",
    "01000001",
    "92019202",
    "92039201",
    "c0",
    "90",
  ].map(fromHex),
  run: (bytes) => {
    for (const input of [bytes, repaired(bytes)]) {
      if (!startsLikeSnapshot(input)) checkPaxosDecoder(metaCodec, input);
      checkChunks(input);
      checkExport(input);
    }
  },
});

/** Checks that the chunks do not depend on how the input is split, and re-encode to the input. */
function checkChunks(bytes: Uint8Array): void {
  const middle = bytes.length >> 1;
  const chunks = chunksIn([bytes]);
  const again = chunksIn([bytes.subarray(0, middle), bytes.subarray(middle)]);
  invariant(
    chunks?.map(toHex).join() === again?.map(toHex).join(),
    "a snapshot has the same chunks whether it is read in one part or in two",
  );
  if (chunks === undefined) return;
  const written = [HEAD, ...chunks.flatMap((chunk) => [chunkHead(chunk), chunk])];
  invariant(
    Buffer.compare(joined([...written, snapshotEnd(chunks.length)]), bytes) === 0,
    "the chunks of a snapshot re-encode to its bytes",
  );
}

function chunksIn(pieces: readonly Uint8Array[]): readonly Uint8Array[] | undefined {
  return unlessWrongFormat(() => {
    const reader = new SnapshotReader();
    const chunks = pieces.flatMap((piece) => [...reader.push(piece)]);
    reader.end();
    return chunks;
  });
}

/** Checks that an imported state is unchanged after it is exported and imported again. */
function checkExport(bytes: Uint8Array): void {
  const found = readExport(bytes);
  if (found === undefined) return;
  const written = joined(exportBytes(found.tables, found.head.exportedAtMs));
  const again = readExport(written);
  invariant(
    again !== undefined &&
      Buffer.compare(joined(exportBytes(again.tables, found.head.exportedAtMs)), written) === 0,
    "an imported state can be exported and imported again",
  );
}

function readExport(bytes: Uint8Array): ReturnType<ExportReader["finish"]> | undefined {
  return unlessWrongFormat(() => {
    const reader = new ExportReader();
    reader.push(bytes);
    return reader.finish();
  });
}

/** Repairs the checksums, because random mutations would rarely produce valid ones. */
function repaired(bytes: Uint8Array): Uint8Array {
  if (startsLikeSnapshot(bytes)) return repairSnapshot(bytes);
  const copy = new Uint8Array(bytes);
  if (copy.length >= 4) new DataView(copy.buffer).setUint32(0, crc32(copy.subarray(4)), true);
  return copy;
}

function startsLikeSnapshot(bytes: Uint8Array): boolean {
  return HEAD.every((byte, index) => bytes[index] === byte);
}

function joined(pieces: Iterable<Uint8Array>): Uint8Array {
  return new Uint8Array(Buffer.concat([...pieces]));
}
