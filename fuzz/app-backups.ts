/**
 * Fuzzes the backup file of an application, and the chunks of a defined machine's snapshot. Each
 * input must be rejected with a clear error, or yield a state that survives a round trip. Restoring
 * a backup must never lower a sequence or the high water.
 */
import { deepStrictEqual, ok } from "node:assert";
import { crc32 } from "node:zlib";
import { EXIT, ExitError } from "../src/lib/base/exit-codes.ts";
import { entryCodec } from "../src/machine/entries.ts";
import { encodeState, restoreChunk } from "../src/machine/snapshot.ts";
import { createState } from "../src/machine/state.ts";
import { SEQUENCES_TABLE } from "../src/machine/tables/catalog.ts";
import { OracleTables } from "../src/oracle/rules/state.ts";
import { ALONE } from "../src/paxos/forming/member-list.ts";
import { encodeBackup, type StateFile, StateFileReader } from "../src/recovery/backup-file.ts";
import { firstNode, oracleSnapshot } from "../src/recovery/first-node.ts";
import { raiseBackup } from "../src/recovery/raise-backup.ts";
import { buildRestoreReport } from "../src/recovery/report.ts";
import {
  AppReplica,
  checkSameChunks,
  createBatch,
  INPUTS,
  NOW_MS,
  toEntry,
  toParts,
  UPGRADE,
} from "../test/support/app-replica.ts";
import { fromHex, repairSnapshot, unlessWrongFormat } from "../test/support/decoding.ts";
import { chunksOf } from "../test/support/oracle/oracle-life.ts";
import { main } from "./harness.ts";

const HEAD = { exportedAtMs: NOW_MS, entry: 9, clusterId: "5a".repeat(16) };
const SINCE = { skip: 10, leaseTtlCeiling: 300_000, windowAhead: 3_000 };
const NODE = { clusterId: HEAD.clusterId, node: ALONE.id, address: ALONE.address };

const upgraded = new AppReplica();
for (const entry of [UPGRADE, toEntry(createBatch(100, INPUTS.slice(0, 1)))]) {
  upgraded.apply(entryCodec.encode(entry));
}
// One round is applied, which also reserves sequences, and the next one lacks its last part.
const round = upgraded.run(createBatch(200, INPUTS.slice(-2)));
for (const part of [...toParts(round), ...toParts(round, 2, 1).slice(0, 1)]) upgraded.apply(part);
const CHUNKS = [...encodeState(upgraded.machine.state)];
ok(upgraded.machine.state.tables.has(SEQUENCES_TABLE), "the corpus has a reserved sequence");
const files = await Promise.all(
  [new AppReplica(), upgraded].map((replica) => toFile(replica.snapshot())),
);

await main({
  name: "app-backups",
  // A file is much longer than a chunk, so it gets more of the mutations.
  corpus: [...files, ...files, ...files, ...files, ...CHUNKS],
  words: [
    ...["0000000000000000", "ffffffff01000000", "c0", "90", "c400", "c4066f7261636c65"],
    ...["cfffffffffffffffff", "cb433fffffffffffff", "cb7ff8000000000000"],
  ].map(fromHex),
  run: async (bytes) => {
    checkChunk(bytes);
    const input = repairSnapshot(bytes);
    const file = readFile([input]);
    const cut = crc32(input) % (input.length + 1);
    const split = readFile([input.subarray(0, cut), input.subarray(cut)]);
    const snapshot = file && toSnapshot(file);
    checkSameChunks(split && toSnapshot(split), snapshot, "the state depends on the reads' sizes");
    if (file === undefined || snapshot === undefined) return;
    const again = readFile([await toFile(snapshot)]);
    checkSameChunks(again && toSnapshot(again), snapshot, "a second backup has another state");
    checkRestore(file);
  },
});

/** Adds the chunk to a valid snapshot of the machine. */
function checkChunk(chunk: Uint8Array): void {
  const reencode = (chunks: readonly Uint8Array[]): Uint8Array[] => {
    const state = createState();
    for (const each of chunks) restoreChunk(state, each);
    return [...encodeState(state)];
  };
  const chunks = unlessWrongFormat(() => reencode([...CHUNKS, chunk]));
  if (chunks !== undefined) checkSameChunks(reencode(chunks), chunks, "a chunk has no stable form");
}

/** Takes the steps of `restoreBackup` and of the first start, without a disk. */
function checkRestore(file: StateFile): void {
  const { tables, application } = file;
  const sequences = new Map(tables.sequences());
  const { highWater } = tables;
  try {
    buildRestoreReport(raiseBackup(tables, new OracleTables(), SINCE, NOW_MS), "the backup");
    firstNode(NODE, tables, application);
  } catch (error) {
    if (error instanceof ExitError && error.exitCode === EXIT.usage) return;
    throw error;
  }
  const restored = toSnapshot(file);
  // A restore does not interpret the machines, so only the first start can reject their chunks.
  const replica = unlessWrongFormat(() => new AppReplica(restored));
  if (replica === undefined) return;
  const { state } = replica.oracle;
  ok(state.highWater >= highWater, "the high water was lowered");
  for (const [key, { next }] of sequences) {
    deepStrictEqual(state.sequence(key)?.next, next + BigInt(SINCE.skip));
  }
  const snapshot = replica.snapshot();
  checkSameChunks(new AppReplica(snapshot).snapshot(), snapshot, "a restart changes the state");
}

function readFile(reads: readonly Uint8Array[]): StateFile | undefined {
  return unlessWrongFormat(() => {
    const reader = new StateFileReader({ keepsMachines: true });
    for (const bytes of reads) reader.push(bytes);
    return reader.finish();
  });
}

function toSnapshot({ tables, application }: StateFile): Uint8Array[] {
  return chunksOf(oracleSnapshot(tables, application));
}

async function toFile(snapshot: readonly Uint8Array[]): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  for await (const part of encodeBackup(HEAD, snapshot)) parts.push(part);
  return new Uint8Array(Buffer.concat(parts));
}
