/** A directory that another command makes for a node: a kill, what is left, and what is refused. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { type NodeId, slot } from "../../../../src/lib/base/ids.ts";
import { type Disk, listIfExists } from "../../../../src/lib/disk/disk.ts";
import { nodeDisk } from "../../../../src/lib/disk/node-disk.ts";
import { createEntry } from "../../../../src/paxos/core/model/entry.ts";
import { membersOf } from "../../../../src/paxos/forming/charter.ts";
import { genesisOf } from "../../../../src/paxos/forming/genesis.ts";
import {
  buildDirectory,
  completeDirectory,
  isIncomplete,
  type NewDirectory,
} from "../../../../src/paxos/storage/offline/new-directory.ts";
import { openWal } from "../../../../src/paxos/storage/wal.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import { isCrash } from "../../../support/disk/crashes.ts";

const NODE = 1 as NodeId;
const STORAGE = "a".repeat(32);
const SNAPSHOT = "b".repeat(32);
const STATE = new Uint8Array(1_000).fill(7);
const command = "tsoracle recover";

const charter = {
  clusterId: "c".repeat(32),
  founders: [{ id: NODE, storageId: STORAGE, address: "127.0.0.1:7000" }],
};
const genesis = genesisOf(membersOf(charter));
const origin = { round: 3, prio: 0, node: NODE };

/** Entries 2 to 5, the log beginning after 3, where its snapshot ends. */
function content(): NewDirectory & { readonly command: string } {
  const entries = [...genesis.entries];
  for (let at = 2; at <= 5; at++) {
    entries.push(
      createEntry({
        slot: slot(at),
        origin,
        kind: "app",
        payload: new Uint8Array(at),
        previousChain: entries.at(-1)?.chain ?? 0,
      }),
    );
  }
  const begin = entries[2];
  const last = entries[4];
  if (begin === undefined || last === undefined) throw new Error("there are five entries");
  const { configuration } = genesis.image;
  return {
    command,
    node: NODE,
    storageId: STORAGE,
    charter,
    image: {
      ...genesis.image,
      promised: origin,
      accepted: origin,
      last: last.slot,
      decidedThrough: last.slot,
      lastOrigin: origin,
      lastChain: last.chain,
      compactedThrough: begin.slot,
      compactedOrigin: origin,
      compactedChain: begin.chain,
    },
    entries: [entries.slice(3, 4), entries.slice(4)],
    snapshots: [
      {
        id: SNAPSHOT,
        about: { slot: begin.slot, origin, chain: begin.chain, configuration },
        pieces: [STATE.subarray(0, 600), STATE.subarray(600)],
      },
    ],
  };
}

async function expectWhole(disk: Disk, directory: string): Promise<void> {
  const storage = await openWal({ directory, node: NODE, disk });
  try {
    expect(storage).toMatchObject({ storageId: STORAGE, boot: 1, repairs: [] });
    expect(storage.founding).toEqual({ type: "formed", charter });
    expect(storage.recovered().image).toEqual(content().image);
    const range = { after: slot(3), through: slot(9), maxBytes: 10_000 };
    expect((await storage.read(range)).map((entry) => [entry.slot, entry.payload.length])).toEqual([
      [4, 4],
      [5, 5],
    ]);
    expect(storage.snapshots()).toMatchObject([{ id: SNAPSHOT, slot: 3, bytes: 1_000 }]);
    expect(await storage.readSnapshot(SNAPSHOT, 0, 2_000)).toEqual(STATE);
  } finally {
    await storage.close();
  }
}

test("a node can start on a new directory only after the last step", async () => {
  const disk = new FaultyDisk();
  await buildDirectory(disk, "/data", content());
  const refused = await openWal({ directory: "/data", node: NODE, disk }).catch(String);
  expect(refused).toMatch(/\/data is not complete: rerun the command/);
  await completeDirectory(disk, "/data");
  await completeDirectory(disk, "/data");
  expect(await isIncomplete(disk, "/data")).toBe(false);
  await expectWhole(disk.powerCut("drops"), "/data");
});

test("the next run completes a directory after a crash at any point", async () => {
  const make = async (disk: Disk): Promise<void> => {
    await buildDirectory(disk, "/data", content());
    await completeDirectory(disk, "/data");
  };
  const whole = new FaultyDisk();
  await make(whole);
  const ends = new Set<string>();
  for (let operation = 1; operation <= whole.operations; operation++) {
    for (const end of ["drops", "kill"] as const) {
      const disk = new FaultyDisk();
      let after = disk;
      disk.before = ({ number }) => {
        if (number === operation) after = end === "kill" ? disk.kill() : disk.powerCut(end);
      };
      expect(isCrash(await make(disk).catch((error) => error))).toBe(true);
      const names = await listIfExists(after, "/data");
      const isServable = names.includes("ENGINE");
      ends.add(isServable ? "complete" : "incomplete");
      if (!isServable) await buildDirectory(after, "/data", content());
      await completeDirectory(after, "/data");
      await expectWhole(after, "/data");
    }
  }
  expect([...ends]).toEqual(["incomplete", "complete"]);
});

test("a directory that another command has created is kept", async () => {
  const disk = new FaultyDisk();
  await buildDirectory(disk, "/data", content());
  await expect(buildDirectory(disk, "/data", { ...content(), command: "another" })).rejects.toThrow(
    "/data/INCOMPLETE: This directory is not complete. Run again: tsoracle recover",
  );
  await completeDirectory(disk, "/data");
  await expectWhole(disk, "/data");
});

test("a directory that 0.11.0 marked with an unquoted command is resumed", async () => {
  const disk = new FaultyDisk();
  await buildDirectory(disk, "/data", { ...content(), command: "move a b" });
  const builder = { command: "move 'a b'", unquotedCommand: "move a b" };
  await buildDirectory(disk, "/data", { ...content(), ...builder });
  await completeDirectory(disk, "/data");
  await expectWhole(disk, "/data");
});

describe("on this machine's file system", () => {
  const root = mkdtempSync(join(tmpdir(), "new-directory-"));
  afterAll(() => rmSync(root, { recursive: true }));

  test("what an earlier run has left is replaced", async () => {
    const directory = join(root, "twice");
    await buildDirectory(nodeDisk, directory, content());
    await buildDirectory(nodeDisk, directory, content());
    await completeDirectory(nodeDisk, directory);
    await expectWhole(nodeDisk, directory);
    await expect(buildDirectory(nodeDisk, directory, content())).rejects.toThrow(
      `${directory} already holds the data of a node`,
    );
  });

  test("other files are refused, and stay", async () => {
    const directory = join(root, "foreign");
    mkdirSync(directory);
    writeFileSync(join(directory, "letters.txt"), "dear");
    await expect(buildDirectory(nodeDisk, directory, content())).rejects.toThrow(/letters\.txt/);
    expect(await nodeDisk.list(directory)).toEqual(["letters.txt"]);
  });
});
