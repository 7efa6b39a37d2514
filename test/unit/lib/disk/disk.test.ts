/**
 * What the journal needs from a disk, tested on the file system and on the faulty disk. A
 * simulation proves only what both have in common.
 */
import { mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { Disk } from "../../../../src/lib/disk/disk.ts";
import { createJournal, openJournal } from "../../../../src/lib/disk/journal.ts";
import { nodeDisk } from "../../../../src/lib/disk/node-disk.ts";
import { DiskCrashed, FaultyDisk } from "../../../../src/testing/faulty-disk.ts";

describe.each(["the file system", "its faulty twin"])("%s", (which) => {
  let parent: string;
  let disk: Disk;
  let directory: string;

  beforeEach(async () => {
    parent = await mkdtemp(join(tmpdir(), "tsoracle-disk-"));
    disk = which === "the file system" ? nodeDisk : new FaultyDisk();
    directory = join(parent, "a", "b");
    await disk.makeDirectory(directory);
  });
  afterEach(async () => {
    await rm(parent, { recursive: true });
  });

  const path = (name: string): string => join(directory, name);
  const write = async (name: string, bytes: Uint8Array, position = 0): Promise<void> => {
    const file = await disk.create(path(name));
    await file.write(bytes, position);
    await file.datasync();
    await file.close();
  };
  const contents = async (name: string): Promise<readonly number[]> => [
    ...(await disk.read(path(name))),
  ];

  test("creates a directory with its parents, and does nothing the next time", async () => {
    await disk.makeDirectory(directory);
    expect(await disk.list(directory)).toEqual([]);
    await disk.syncDirectory(directory);
  });

  test("creates a directory that others create at the same moment", async () => {
    const wanted = join(parent, "x", "y", "z");
    await Promise.all([1, 2, 3].map(() => disk.makeDirectory(wanted)));
    expect(await disk.list(wanted)).toEqual([]);
  });

  test("lists names sorted", async () => {
    for (const name of ["b", "a", "B", "a.tmp", "10", "9"]) await write(name, Uint8Array.of(1));
    expect(await disk.list(directory)).toEqual(["10", "9", "B", "a", "a.tmp", "b"]);
  });

  test("reads what was written, at any position", async () => {
    const file = await disk.create(path("a"));
    await file.write(Uint8Array.of(1, 2, 3, 4), 0);
    await file.write(Uint8Array.of(9, 9), 1);
    await file.write(Uint8Array.of(5), 4);
    expect(await contents("a")).toEqual([1, 9, 9, 4, 5]);
    await file.datasync();
    await file.close();
    const again = await disk.open(path("a"));
    await again.write(Uint8Array.of(7), 0);
    await again.close();
    expect(await contents("a")).toEqual([7, 9, 9, 4, 5]);
  });

  test("creates a durable file only once, and writes at any position", async () => {
    const file = await disk.createDurable(path("a"));
    await expect(disk.createDurable(path("a"))).rejects.toMatchObject({ code: "EEXIST" });
    await file.write(Uint8Array.of(1, 2, 3), 0);
    await disk.link(path("a"), path("b"));
    await file.write(Uint8Array.of(9, 9), 2);
    expect([await contents("a"), await contents("b")]).toEqual([
      [1, 2, 9, 9],
      [1, 2, 9, 9],
    ]);
    await file.close();
  });

  test("writes the bytes as they are when it is called", async () => {
    const file = await disk.create(path("a"));
    const bytes = Uint8Array.of(1, 2);
    await file.write(bytes, 0);
    bytes.fill(0);
    await file.close();
    expect(await contents("a")).toEqual([1, 2]);
  });

  test("returns bytes that no other reader shares", async () => {
    await write("a", Uint8Array.of(1, 2));
    (await disk.read(path("a"))).fill(0);
    expect(await contents("a")).toEqual([1, 2]);
  });

  test("creates a file only once, and links to no name that is taken", async () => {
    await write("a", Uint8Array.of(1));
    await write("b", Uint8Array.of(2));
    await expect(disk.create(path("a"))).rejects.toMatchObject({ code: "EEXIST" });
    await expect(disk.link(path("a"), path("b"))).rejects.toMatchObject({ code: "EEXIST" });
    expect([await contents("a"), await contents("b")]).toEqual([[1], [2]]);
  });

  test("keeps a linked file under each name, also while it is being written", async () => {
    const file = await disk.create(path("a.tmp"));
    await file.write(Uint8Array.of(1), 0);
    await disk.link(path("a.tmp"), path("a"));
    await disk.remove(path("a.tmp"));
    await file.write(Uint8Array.of(2), 1);
    await file.datasync();
    await file.close();
    expect(await disk.list(directory)).toEqual(["a"]);
    expect(await contents("a")).toEqual([1, 2]);
  });

  test("fails for missing files with the system's error", async () => {
    const missing = { code: "ENOENT" };
    await expect(disk.read(path("a"))).rejects.toMatchObject(missing);
    await expect(disk.open(path("a"))).rejects.toMatchObject(missing);
    await expect(disk.remove(path("a"))).rejects.toMatchObject(missing);
    await expect(disk.link(path("a"), path("b"))).rejects.toMatchObject(missing);
    await expect(disk.list(join(parent, "other"))).rejects.toMatchObject(missing);
    await expect(disk.create(join(parent, "other", "a"))).rejects.toMatchObject(missing);
    await expect(disk.syncDirectory(join(parent, "other"))).rejects.toMatchObject(missing);
    await expect(disk.lock(join(parent, "other"))).rejects.toMatchObject(missing);
  });

  test("locks a directory for one caller at a time", async () => {
    const lock = await disk.lock(directory);
    await expect(disk.lock(directory)).rejects.toMatchObject({ code: "TSO_LOCKED" });
    await lock.release();
    await (await disk.lock(directory)).release();
  });

  test("holds a journal, which keeps no segment in memory", async () => {
    const options = { disk, directory, segmentBytes: 65_536 };
    const made = await createJournal(options, { meta: Uint8Array.of(1), ops: [Uint8Array.of(2)] });
    await made.close();
    const kept: Uint8Array[] = [];
    const journal = await openJournal({
      ...options,
      replay: ({ meta, ops }) => void kept.push(meta, ...ops),
      revive: (meta) => meta,
    });
    await journal.close();
    expect(kept.map((bytes) => [...bytes])).toEqual([[1], [2]]);
    for (const bytes of [journal.storageId, ...kept]) {
      expect(bytes.buffer.byteLength).toBeLessThan(10_000);
    }
  });
});

test("the file system fails to create a directory behind a dangling link, instead of trying forever", async () => {
  const parent = await mkdtemp(join(tmpdir(), "tsoracle-disk-"));
  await symlink(join(parent, "missing"), join(parent, "link"));
  await expect(nodeDisk.makeDirectory(join(parent, "link", "a"))).rejects.toMatchObject({
    code: "ENOENT",
  });
  await rm(parent, { recursive: true });
});

describe("the faulty disk", () => {
  test("loses only names and bytes that were not synced", async () => {
    const disk = new FaultyDisk();
    await disk.makeDirectory("/d");
    const file = await disk.create("/d/synced");
    await file.write(Uint8Array.of(1), 0);
    await file.datasync();
    await disk.syncDirectory("/d");
    await file.write(Uint8Array.of(2), 0);
    await disk.create("/d/new");
    expect(await disk.powerCut("drops").list("/d")).toEqual(["synced"]);
    expect(await disk.powerCut("drops").read("/d/synced")).toEqual(Uint8Array.of(1));
    expect(await disk.powerCut("keeps").list("/d")).toEqual(["new", "synced"]);
    expect(await disk.kill().read("/d/synced")).toEqual(Uint8Array.of(2));
  });

  test("undoes overlapping writes after the last flush, and never changes bytes that a test holds", async () => {
    const disk = new FaultyDisk();
    await disk.makeDirectory("/d");
    const file = await disk.create("/d/a");
    await disk.syncDirectory("/d");
    await file.write(Uint8Array.of(1, 1, 1, 1), 0);
    const held = disk.bytesOf("/d/a");
    await file.write(Uint8Array.of(2), 0);
    await file.datasync();
    await file.write(Uint8Array.of(3, 3), 0);
    await file.write(Uint8Array.of(4, 4, 4, 4), 1);
    expect([...(await disk.read("/d/a"))]).toEqual([3, 4, 4, 4, 4]);
    expect([...(await disk.powerCut().read("/d/a"))]).toEqual([2, 1, 1, 1]);
    expect([...held]).toEqual([1, 1, 1, 1]);
  });

  test("keeps what a durable file has written, and can crash between write and flush", async () => {
    const disk = new FaultyDisk();
    await disk.makeDirectory("/d");
    const file = await disk.createDurable("/d/a");
    await disk.syncDirectory("/d");
    await file.write(Uint8Array.of(1), 0);
    disk.before = ({ name }) => {
      if (name === "datasync") disk.kill();
    };
    await expect(file.write(Uint8Array.of(2), 0)).rejects.toThrow("datasync");
    expect(await disk.powerCut("drops").read("/d/a")).toEqual(Uint8Array.of(1));
    expect(await disk.powerCut("keeps").read("/d/a")).toEqual(Uint8Array.of(2));
  });

  test("fails every operation of a crashed process, also one in progress", async () => {
    const disk = new FaultyDisk();
    await disk.makeDirectory("/d");
    let crash: () => void = () => undefined;
    disk.before = () =>
      new Promise((resolve) => {
        crash = resolve;
      });
    const stalled = disk.create("/d/a");
    const after = disk.powerCut("keeps");
    crash();
    await expect(stalled).rejects.toThrow(DiskCrashed);
    await expect(disk.list("/d")).rejects.toThrow(DiskCrashed);
    expect(await after.list("/d")).toEqual([]);
  });
});

test.runIf(process.platform === "linux")(
  "a file system that reports no blocks has unknown free space",
  async () => {
    expect(await nodeDisk.freeBytes("/proc")).toBe(Number.POSITIVE_INFINITY);
    expect(await nodeDisk.freeBytes(tmpdir())).toBeLessThan(Number.POSITIVE_INFINITY);
  },
);
