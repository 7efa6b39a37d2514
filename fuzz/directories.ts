/**
 * Fuzzes parts of a data directory: the journal entries of a single node, and the small files that
 * record the engine, new addresses and a move. Each input must be rejected with TSO_WRONG_FORMAT or
 * TSO_STORAGE, or yield values that survive a round trip.
 */
import { isDeepStrictEqual } from "node:util";
import { crc32 } from "node:zlib";
import * as fc from "fast-check";
import { OracleError } from "../src/lib/base/errors.ts";
import type { NodeId } from "../src/lib/base/ids.ts";
import { invariant } from "../src/lib/base/invariant.ts";
import type { Disk, ReplacingDisk } from "../src/lib/disk/disk.ts";
import { baseFrameOf, frameOf, Replay } from "../src/oracle/drivers/file-ops.ts";
import { MOVED_TO, type Move, readMove, writeMove } from "../src/oracle/drivers/moved.ts";
import { snapshotChunks } from "../src/oracle/rules/snapshot.ts";
import type { OracleTables } from "../src/oracle/rules/state.ts";
import type { ListedNode } from "../src/paxos/forming/messages.ts";
import { readEngine } from "../src/paxos/storage/directory.ts";
import {
  type NewAddresses,
  readNewAddresses,
  writeNewAddresses,
} from "../src/paxos/storage/new-addresses.ts";
import { FaultyDisk } from "../src/testing/faulty-disk.ts";
import { fromHex, toHex } from "../test/support/decoding.ts";
import { anyClaimChange } from "../test/support/oracle/claim-values.ts";
import { anyChanges } from "../test/support/oracle/oracle-values.ts";
import { main } from "./harness.ts";

const DIRECTORY = "/data";
const IMAGE = { opens: 3 };
const CLUSTER = "c1".repeat(16);
const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

const moved = {
  name: "MOVED-TO-CLUSTER",
  read: (disk: Disk) => readMove(disk, DIRECTORY, MOVED_TO),
  write: (disk: ReplacingDisk, move: Move) => writeMove(disk, DIRECTORY, MOVED_TO, move),
};
const addresses = {
  name: "ADDRESSES",
  read: (disk: Disk) => readNewAddresses(disk, DIRECTORY),
  write: (disk: ReplacingDisk, found: NewAddresses) => writeNewAddresses(disk, DIRECTORY, found),
};
const LIST: readonly ListedNode[] = [
  { id: 1 as NodeId, address: "10.0.0.1:7000" },
  { id: 2 as NodeId, address: "[::1]:7000" },
];

/** State changes, encoded both as a commit and as a full state. */
const entries = (
  await fc.sample(fc.tuple(anyChanges, fc.array(anyClaimChange, { maxLength: 3 })), {
    numRuns: 8,
    seed: 1,
  })
)
  .map((lists) => lists.flat())
  .flatMap((changes, part) => [
    ...frameOf(IMAGE, changes).ops,
    ...baseFrameOf(IMAGE, { part: part % 2, last: true, changes }).ops,
  ]);

await main({
  name: "directories",
  corpus: [
    ...entries,
    utf8("tsoracle log, engine wal, format 1\n"),
    await written(moved, { clusterId: CLUSTER, node: 1, from: "/var/lib/é", to: 'C:\\data "2"' }),
    await written(addresses, { clusterId: CLUSTER, version: 12, list: LIST }),
  ],
  words: [
    ...["9201", "9203", "c0", "90", "01", "02"].map(fromHex),
    ...[", ", "format 2", "0", "=", ":", '"', "\\", "\n", "members ", "4294967296"].map(utf8),
  ],
  run: async (bytes) => {
    checkEntry(bytes);
    await unlessRefused(readEngine(diskWith(bytes), DIRECTORY));
    await checkFile(moved, bytes);
    for (const input of [bytes, repaired(bytes)]) {
      const { list = [] } = (await checkFile(addresses, input)) ?? {};
      for (const { id, address } of list) {
        invariant(id > 0 && address !== "", "a member has a number and an address", {
          id,
          address,
        });
      }
    }
  },
});

/** Checks that the state after an entry is unchanged when it is written in full and read back. */
function checkEntry(bytes: Uint8Array): void {
  const replay = new Replay();
  try {
    replay.frame({ meta: new Uint8Array(), ops: [bytes] });
  } catch (error) {
    return checkRefusal(error);
  }
  const again = new Replay();
  const changes = [...replay.tables.capture()];
  again.frame(baseFrameOf(IMAGE, { part: 0, last: true, changes }));
  invariant(textOf(again.tables) === textOf(replay.tables), "a state is the same after a restart");
}

function textOf(tables: OracleTables): string {
  return [...snapshotChunks(tables.capture())].map(toHex).join(" ");
}

interface SmallFile<T> {
  readonly name: string;
  readonly read: (disk: Disk) => Promise<T | undefined>;
  readonly write: (disk: ReplacingDisk, value: T) => Promise<void>;
}

async function checkFile<T>(file: SmallFile<T>, bytes: Uint8Array): Promise<T | undefined> {
  const value = await unlessRefused(file.read(diskWith(bytes)));
  if (value === undefined) return undefined;
  const again = await file.read(diskWith(await written(file, value)));
  invariant(isDeepStrictEqual(again, value), "a file is read as it was written", { again, value });
  return value;
}

async function written<T>({ name, write }: SmallFile<T>, value: T): Promise<Uint8Array> {
  const disk = new FaultyDisk();
  await disk.makeDirectory(DIRECTORY);
  await write(disk, value);
  return disk.bytesOf(`${DIRECTORY}/${name}`).slice();
}

/** Returns a disk on which every file contains these bytes. */
function diskWith(bytes: Uint8Array): Disk {
  return Object.assign(new FaultyDisk(), { read: () => Promise.resolve(bytes) });
}

function unlessRefused<T>(reading: Promise<T>): Promise<T | undefined> {
  return reading.catch((error: unknown) => {
    checkRefusal(error);
    return undefined;
  });
}

function checkRefusal(error: unknown): void {
  const isRefusal =
    error instanceof OracleError && ["TSO_WRONG_FORMAT", "TSO_STORAGE"].includes(error.code);
  if (!isRefusal) throw error;
}

/** Gives an addresses file a valid checksum, which random mutations would rarely produce. */
function repaired(bytes: Uint8Array): Uint8Array {
  const [, body] =
    /^(tsoracle addresses.*), checksum /s.exec(Buffer.from(bytes).toString("latin1")) ?? [];
  if (body === undefined) return bytes;
  return utf8(`${body}, checksum ${crc32(body).toString(16).padStart(8, "0")}\n`);
}
