/** A real RocksDB database is opened after a crash, with damage to its write-ahead log. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { cp, mkdtemp, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { slot } from "../../../../src/lib/base/ids.ts";
import { createEntry } from "../../../../src/paxos/core/model/entry.ts";
import type { Image } from "../../../../src/paxos/core/model/image.ts";
import type { LogStorage } from "../../../../src/paxos/storage/log-storage.ts";
import { REACHED } from "../../../../src/paxos/storage/rocksdb/lost-writes.ts";
import { openRocksdb } from "../../../../src/paxos/storage/rocksdb.ts";
import { compileRocksdbThread } from "../../../support/disk/rocksdb-thread.ts";
import { property } from "../../../support/property.ts";
import { formAlone } from "../../../support/simulators/conformance/storage-batches.ts";
import { isRocksdbMissing } from "../../../support/tools.ts";

/** The size of the entry in each write. The long ones span several blocks of the log. */
const WRITES = [10, 500, 70_000, 0, 3_000, 30_000, 9_000, ...Array<number>(30).fill(50)];
const PAGE_BYTES = 4_096;
const HEADER_BYTES = 7;

describe.skipIf(await isRocksdbMissing())("after a crash, the RocksDB engine", () => {
  let folder: string;
  let restoreWorker: () => void;
  let logName: string;
  let log: Buffer;
  /** The size of the log before each write, and after the last. */
  const starts: number[] = [];
  const startOf = (write: number): number => starts.at(write) ?? assert.fail();

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), "tsoracle-rocksdb-"));
    restoreWorker = await compileRocksdbThread(folder);
    const directory = join(folder, "crashed");
    const storage = await openRocksdb({ directory, node: 1 });
    const reached = await readFile(join(directory, REACHED));
    let { image } = (await formAlone(storage)).state;
    const names = await readdir(join(directory, "log/db"));
    logName = names.find((name) => name.endsWith(".log")) ?? assert.fail();
    const path = join(directory, "log/db", logName);
    for (const bytes of WRITES) {
      starts.push((await stat(path)).size);
      image = await append(storage, image, bytes);
    }
    await storage.close();
    await writeFile(join(directory, REACHED), reached); // Only a clean close advances it.
    log = await readFile(path);
    starts.push(log.length);
  });

  afterAll(async () => {
    restoreWorker();
    await rm(folder, { recursive: true });
  });

  async function copyWith(files: Record<string, Uint8Array>): Promise<string> {
    const directory = await mkdtemp(join(folder, "copy-"));
    await cp(join(folder, "crashed"), directory, { recursive: true });
    for (const [name, bytes] of Object.entries(files)) {
      await writeFile(join(directory, "log/db", name), bytes);
    }
    return directory;
  }

  async function assertRefusedOrKept(damaged: Buffer): Promise<void> {
    const directory = await copyWith({ [logName]: damaged });
    const kept = await countWrites(directory).catch(async (error: unknown) => {
      assert.match(String(error), /TSO_STORAGE: .*\.log is damaged at byte/);
      assert.ok(damaged.equals(await readFile(join(directory, "log/db", logName))));
      return WRITES.length;
    });
    assert.ok(kept >= WRITES.length - 1, `${kept} of ${WRITES.length} writes were kept`);
  }

  /** Most bytes belong to the long entries, so headers are drawn separately. */
  const anyOffset = fc.oneof(
    fc.noBias(fc.nat()).map((at) => () => at % log.length),
    fc.tuple(fc.nat(WRITES.length - 1), fc.nat(HEADER_BYTES - 1)).map(
      ([write, at]) =>
        () =>
          startOf(write) + at,
    ),
  );

  property(
    "refuses a changed byte, or has every write but the last",
    fc.property(anyOffset, fc.integer({ min: 1, max: 255 }), async (offset, bits) => {
      const damaged = Buffer.from(log);
      damaged.writeUInt8(damaged.readUInt8(offset()) ^ bits, offset());
      await assertRefusedOrKept(damaged);
    }),
    { runs: 100, quickRuns: 20 },
  );

  test.each(["zeros", "noise"])(
    "does the same for a page of %s",
    { timeout: 120_000 },
    async (kind) => {
      for (let at = 0; at < log.length; at += PAGE_BYTES) {
        // Without a header, nothing remains of the last records: see "Undetectable damage".
        const isLast = at + PAGE_BYTES >= log.length;
        if (isLast && starts.some((start) => start <= at && at < start + HEADER_BYTES)) continue;
        const page = kind === "zeros" ? Buffer.alloc(PAGE_BYTES) : createNoise(PAGE_BYTES, at);
        const damaged = Buffer.from(log);
        page.copy(damaged, at);
        await assertRefusedOrKept(damaged);
      }
    },
  );

  property(
    "starts with the earlier writes if one was interrupted",
    fc.property(
      fc.oneof(fc.nat(WRITES.length - 1), fc.constantFrom(2, 5)),
      fc.nat(),
      fc.constantFrom("cut", "zeros at its end", "zeros at its start"),
      async (write, length, kind) => {
        const from = startOf(write);
        const torn = Buffer.from(log.subarray(0, startOf(write + 1)));
        // The write's last bytes are a checksum, which is not zero.
        const at = from + (length % (torn.length - from - 4));
        if (kind === "zeros at its end") torn.fill(0, at);
        if (kind === "zeros at its start") torn.fill(0, from, Math.max(at, from + 4));
        const file = kind === "cut" ? torn.subarray(0, at) : torn;
        assert.equal(await countWrites(await copyWith({ [logName]: file })), write);
      },
    ),
    { runs: 30, quickRuns: 5 },
  );

  test("refuses a damaged last write if the next file continues the log", async () => {
    const compression = log.subarray(0, HEADER_BYTES + log.readUInt16LE(4));
    const next = { "000100.log": Buffer.concat([compression, log.subarray(startOf(-4))]) };
    const first = log.subarray(0, startOf(-4));
    expect(await countWrites(await copyWith({ [logName]: first, ...next }))).toBe(WRITES.length);
    const damaged = await copyWith({ [logName]: first.subarray(0, -1), ...next });
    await expect(countWrites(damaged)).rejects.toThrow(`damaged at byte ${startOf(-5)}`);
  });

  test("starts if an opening has not deleted a file with an interrupted write", async () => {
    const torn = log.subarray(0, -1);
    const directory = await copyWith({ [logName]: torn });
    await countWrites(directory);
    await writeFile(join(directory, "log/db", logName), torn);
    expect(await countWrites(directory)).toBe(WRITES.length - 1);
  });
});

/** RocksDB compresses its log, so only noise makes a long write. */
function createNoise(bytes: number, seed: number): Buffer {
  return createHash("shake128", { outputLength: bytes }).update(`${seed}`).digest();
}

async function append(storage: LogStorage, image: Image, bytes: number): Promise<Image> {
  const entry = createEntry({
    slot: slot(image.last + 1),
    origin: image.lastOrigin,
    kind: "app",
    payload: createNoise(bytes, image.last),
    previousChain: image.lastChain,
  });
  const next = { ...image, last: entry.slot, lastChain: entry.chain };
  await storage.write({
    seq: entry.slot,
    image: next,
    ops: [{ type: "append", entries: [entry] }],
  });
  return next;
}

async function countWrites(directory: string): Promise<number> {
  const storage = await openRocksdb({ directory, node: 1 });
  const { image } = storage.recovered();
  await storage.close();
  return image.last - image.decidedThrough; // The first entry, which forms the cluster, is decided.
}
