/** Files in a data directory that no server wrote, for a single server and for a node. */
import { describe, expect, test } from "vitest";
import { listSegments, segmentName } from "../../../../src/lib/disk/recovery.ts";
import { findRustDirectory } from "../../../../src/oracle/drivers/rust/directory.ts";
import { checkLogDirectory } from "../../../../src/paxos/storage/directory.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";

const SEGMENT = segmentName(1);

async function diskWith(...names: readonly string[]): Promise<FaultyDisk> {
  const disk = new FaultyDisk();
  await disk.makeDirectory("/data");
  for (const name of names) await (await disk.create(`/data/${name}`)).close();
  return disk;
}

test.each([
  "lost+found",
  ".DS_Store",
  `._${SEGMENT}`,
  ".nfs0001",
  ".nfs000000000012ab3400000001",
  ".fuse_hidden0000000a00000001",
  ".snapshot",
  ".zfs",
  "@eaDir",
  "Thumbs.db",
  "Desktop.ini",
])("%s is ignored, with data and without", async (name) => {
  expect(await listSegments(await diskWith(name, SEGMENT), "/data")).toEqual({
    segments: [1],
    unfinished: [],
  });
  expect(await checkLogDirectory(await diskWith(name), "/data", "wal")).toBeUndefined();
});

test("the attribute file of a segment is not taken for a journal", async () => {
  const disk = await diskWith(`._${SEGMENT}`);
  const state = await disk.create("/data/state");
  await state.write(Buffer.from("TSOR"), 0);
  await state.close();
  expect(await findRustDirectory(disk, "/data")).toMatchObject({ stage: "original" });
});

describe("the advice about another file keeps the data:", () => {
  test.each([
    [["notes.txt", SEGMENT], "move it out of the directory. Keep the other files"],
    [["log", SEGMENT], "move it out of the directory."],
    [["notes.txt"], "check the path."],
    [
      ["ADDRESSES", "ENGINE", "log"],
      "ENGINE may belong to the data of a tsoracle server, so do not",
    ],
    [["MOVED-TO-CLUSTER", SEGMENT], "MOVED-TO-CLUSTER may belong to the data"],
  ])("a single server finds %j", async (names, advice) => {
    await expect(listSegments(await diskWith(...names), "/data")).rejects.toThrow(
      `/data/${names[0]} is an unexpected file: ${advice}`,
    );
  });

  test.each([
    [["notes.txt", SEGMENT], `${SEGMENT} may belong to the data`],
    [["log", "snapshots"], "log may belong to the data"],
    [["notes.txt"], "check the path."],
  ])("a node finds %j", async (names, advice) => {
    await expect(checkLogDirectory(await diskWith(...names), "/data", "wal")).rejects.toThrow(
      `/data/${names[0]} does not belong in a node's data directory: ${advice}`,
    );
  });
});

test("the volume of Rust tsoracle's paxos driver is refused with the way to migrate it", async () => {
  const disk = await diskWith("000004.log", "CURRENT", "LOCK", "MANIFEST-000005");
  await expect(listSegments(disk, "/data")).rejects.toThrow("tsoracle takeover");
});
