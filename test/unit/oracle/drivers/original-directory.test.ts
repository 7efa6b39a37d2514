/** Taking over Rust tsoracle directories, including incomplete, damaged and locked ones. */
import * as fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import type { DirectoryLock } from "../../../../src/lib/disk/disk.ts";
import { fileDriver, readFileDirectory } from "../../../../src/oracle/drivers/file.ts";
import { takeOverRustDirectory } from "../../../../src/oracle/drivers/rust/migration.ts";
import { HIGH_WATER_MIN } from "../../../../src/oracle/drivers/rust/state.ts";
import type { OracleTables } from "../../../../src/oracle/rules/state.ts";
import { PHYSICAL_MS_MAX } from "../../../../src/oracle/rules/timestamp.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import {
  denseFile,
  leasesFile,
  replaceFile,
  stateFile,
} from "../../../support/oracle/original-server.ts";
import { property } from "../../../support/property.ts";

const directory = "/data";
const HIGH_WATER = Date.UTC(2026, 0, 1);
const SEGMENT = "wal-0000000000000001.seg";
let disk: FaultyDisk;

const lockFile = async (): Promise<DirectoryLock> => ({ release: async () => undefined });
const takeOver = () => takeOverRustDirectory({ directory, disk, lockFile });
const write = (name: string, bytes: Uint8Array) => replaceFile(disk, directory, name, bytes);

async function taken(): Promise<OracleTables> {
  await takeOver();
  return readFileDirectory({ directory, disk });
}

async function contents(): Promise<unknown> {
  const names = await disk.list(directory);
  return Promise.all(names.map(async (name) => [name, await disk.read(`${directory}/${name}`)]));
}

/** Expects the take-over to fail with `reason`, the driver to fail too, and no file to change. */
async function expectRefused(reason: string): Promise<void> {
  const before = await contents();
  await expect(takeOver()).rejects.toThrow(reason);
  await expect(fileDriver({ directory, disk, create: true })).rejects.toThrow(OracleError);
  expect(await contents()).toEqual(before);
}

beforeEach(async () => {
  disk = new FaultyDisk();
  await disk.makeDirectory(directory);
  await write("state", stateFile(HIGH_WATER));
  await write("dense", denseFile([["a", 7n]]));
});

test("an interrupted write counts if it is complete, and never lowers a value", async () => {
  await write("x", stateFile(HIGH_WATER + 400));
  await disk.rename(`${directory}/x`, `${directory}/state.tmp`);
  await write(
    "x",
    denseFile([
      ["a", 6n],
      ["b", 3n],
    ]),
  );
  await disk.rename(`${directory}/x`, `${directory}/dense.tmp`);
  await write("x", encodeUtf8("TSOO"));
  await disk.rename(`${directory}/x`, `${directory}/leases.tmp`);
  const tables = await taken();
  expect(tables.highWater).toBe(HIGH_WATER + 400);
  expect(Object.fromEntries(tables.sequences())).toEqual({
    a: { first: 0n, next: 7n },
    b: { first: 0n, next: 3n },
  });
});

const u64 = fc.bigInt({ min: 0n, max: 2n ** 64n - 1n });
const keys = fc
  .string({ unit: "binary", minLength: 1, maxLength: 42 })
  .filter((key) => Buffer.byteLength(key) <= 128);

property(
  "every sequence continues with its next value, and timestamps above the high water",
  fc.property(
    fc.uniqueArray(fc.tuple(keys, u64), { selector: ([key]) => key, maxLength: 200 }),
    fc.integer({ min: 0, max: PHYSICAL_MS_MAX }),
    async (next, highWater) => {
      disk = new FaultyDisk();
      await disk.makeDirectory(directory);
      await write("state", stateFile(highWater));
      await write("dense", denseFile(next));
      const tables = await taken();
      expect(tables.highWater).toBe(Math.max(highWater, HIGH_WATER_MIN));
      expect(new Map(tables.sequences())).toEqual(
        new Map(next.map(([key, value]) => [key, { first: 0n, next: value }])),
      );
    },
  ),
  { runs: 30 },
);

property(
  "every lease that has not expired keeps its bound and its expiry, and timestamps exceed all bounds",
  fc.property(
    fc.array(
      fc.record({
        boundAheadMs: fc.integer({ min: -2, max: 2 }),
        leftMs: fc.constantFrom(-60_000, -1, 0, 1, 4_000),
        ttlMs: fc.constantFrom(5_000, 300_000),
      }),
      { maxLength: 4 },
    ),
    async (drawn) => {
      const leases = drawn.map(({ boundAheadMs, leftMs, ttlMs }, index) => ({
        id: HIGH_WATER - 100 + index,
        holder: Uint8Array.of(index),
        holderEpoch: 1n,
        ttlMs,
        bound: HIGH_WATER + boundAheadMs,
        expiresAtMs: HIGH_WATER + leftMs,
      }));
      disk = new FaultyDisk();
      await disk.makeDirectory(directory);
      await write("state", stateFile(HIGH_WATER));
      await write("dense", denseFile([]));
      await write("leases", leasesFile(leases.map((lease) => ({ ...lease, isSuperseded: false }))));
      await takeOverRustDirectory({ directory, disk, lockFile, now: () => HIGH_WATER });
      const tables = await readFileDirectory({ directory, disk });
      expect(tables.clock).toBeLessThanOrEqual(HIGH_WATER);
      for (const { id, bound, expiresAtMs } of leases) {
        expect(tables.highWater).toBeGreaterThanOrEqual(bound);
        if (expiresAtMs > HIGH_WATER) {
          expect(tables.lease(id)).toMatchObject({ bound, expiresAtMs });
        } else expect(tables.lease(id)).toBeUndefined();
      }
    },
  ),
  { runs: 30, quickRuns: 30 },
);

test("the driver alone never begins at 0 alongside the files of Rust tsoracle", async () => {
  await expect(fileDriver({ directory, disk })).rejects.toThrow(
    "`tsoracle serve file --state-dir /data` to take it over",
  );
});

// On macOS, the lock of the directory excludes the Rust server, and there is no second lock.
test.skipIf(process.platform === "darwin")(
  "the directory of a running server is not taken over",
  async () => {
    const before = await contents();
    const held = async () => {
      throw new OracleError("TSO_LOCKED", "/data/LOCK is locked by another process");
    };
    await expect(takeOverRustDirectory({ directory, disk, lockFile: held })).rejects.toThrow(
      "TSO_LOCKED: /data/LOCK is locked by another process: first stop the Rust tsoracle server",
    );
    expect(await contents()).toEqual(before);
    expect((await taken()).highWater).toBe(HIGH_WATER);
  },
);

describe("refuses a directory, and leaves it unchanged:", () => {
  test("a file named `state` that belongs to another program", async () => {
    await write("state", encodeUtf8("mine"));
    await expectRefused("/data/state at byte 0: it is not a Rust tsoracle file");
  });

  test("`state` is missing", async () => {
    await disk.remove(`${directory}/state`);
    await expectRefused(
      "/data/state is missing: restore it, because it records which values were granted",
    );
  });

  test("a foreign file is present", async () => {
    await write("notes.txt", encodeUtf8("mine"));
    await expectRefused("/data/notes.txt is an unexpected file");
  });

  test("the disk has no room for the journal", async () => {
    disk.capacityBytes = 500_000;
    await expectRefused("bytes free, but the takeover needs");
  });

  test("Rust tsoracle was restarted with its old `state`", async () => {
    await takeOver();
    await write("state", stateFile(HIGH_WATER + 100));
    await expectRefused("both programs may have granted values");
  });

  test("the journal is missing after a take-over", async () => {
    await takeOver();
    await disk.remove(`${directory}/${SEGMENT}`);
    await expectRefused(
      "/data/dense is missing: restore it, because it records which values were granted",
    );
  });
});

test("after a rollback to its old files without our journal, the data of Rust tsoracle is taken over again", async () => {
  await takeOver();
  for (const name of ["state", "dense"]) {
    await disk.rename(`${directory}/${name}.before-takeover`, `${directory}/${name}`);
  }
  await disk.remove(`${directory}/${SEGMENT}`);
  await write("dense", denseFile([["a", 9n]]));
  expect((await taken()).sequence("a")).toEqual({ first: 0n, next: 9n });
});
