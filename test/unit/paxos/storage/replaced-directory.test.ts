/**
 * The log of a cluster that lost a majority of its disks continues with one voter. Whenever the
 * process dies, a node can be started on the old files or on the new ones, or on neither, and then
 * the next run ends what was begun.
 */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import type { Epoch } from "../../../../src/lib/base/epoch.ts";
import { slot } from "../../../../src/lib/base/ids.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import type { Disk } from "../../../../src/lib/disk/disk.ts";
import { nodeDisk } from "../../../../src/lib/disk/node-disk.ts";
import { epochOf } from "../../../../src/paxos/core/model/ballot.ts";
import { createEntry } from "../../../../src/paxos/core/model/entry.ts";
import type { Image } from "../../../../src/paxos/core/model/image.ts";
import { readLineage } from "../../../../src/paxos/storage/lineage.ts";
import type { SnapshotMeta } from "../../../../src/paxos/storage/log-storage.ts";
import { loneVoter } from "../../../../src/paxos/storage/offline/lone-voter.ts";
import {
  cancelReplacement,
  finishReplacement,
  oldPlace,
  prepareReplacement,
  replaceDirectory,
} from "../../../../src/paxos/storage/offline/replaced-directory.ts";
import { withStoppedWal } from "../../../../src/paxos/storage/offline/stopped-wal.ts";
import { openWal } from "../../../../src/paxos/storage/wal.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import { isCrash } from "../../../support/disk/crashes.ts";
import {
  ORIGIN,
  SNAPSHOT,
  SURVIVOR,
  type SurvivorOptions,
  survivorOn,
} from "../../../support/paxos/survivor.ts";

const ADDRESS = "127.0.0.1:9";
const commands = ["one", "two", "three", "four"].map(encodeUtf8);
const later = ["five", "six"].map(encodeUtf8);

async function recover(
  disk: FaultyDisk,
  seen: (epoch: Epoch) => void = () => undefined,
): Promise<void> {
  if (await finishReplacement(disk, "/data")) return;
  await withStoppedWal({ directory: "/data", disk }, async (log) => {
    const commandsOf = (epoch: Epoch) => {
      seen(epoch);
      return later;
    };
    const content = await loneVoter(log, { address: ADDRESS, nowMs: 0, commandsOf });
    await prepareReplacement(disk, "/data", { ...content, command: "tsoracle recover" });
    await replaceDirectory(disk, "/data");
  });
}

/** Returns what makes copies of a disk that has such a log. */
async function survivorDisk(options: SurvivorOptions): Promise<() => FaultyDisk> {
  const disk = new FaultyDisk();
  await survivorOn(disk, options);
  return () => disk.powerCut("keeps");
}

interface Found {
  readonly storageId: string;
  readonly clusterId: string;
  readonly image: Image;
  readonly payloads: readonly string[];
  readonly snapshots: readonly SnapshotMeta[];
}

async function start(disk: Disk): Promise<Found> {
  const storage = await openWal({ directory: "/data", node: SURVIVOR, disk, segmentBytes: 4_096 });
  try {
    const { storageId, founding } = storage;
    const { image } = storage.recovered();
    const range = { after: image.compactedThrough, through: image.last, maxBytes: 1_000_000 };
    const entries = await storage.read(range);
    return {
      storageId,
      clusterId: founding.type === "formed" ? founding.charter.clusterId : "",
      image,
      payloads: entries
        .filter(({ kind }) => kind === "app")
        .map(({ payload }) => new TextDecoder().decode(payload)),
      snapshots: storage.snapshots(),
    };
  } finally {
    await storage.close();
  }
}

async function recovered(options: Partial<SurvivorOptions>): Promise<Found> {
  const disk = new FaultyDisk();
  await survivorOn(disk, { commands, ...options });
  await recover(disk);
  return start(disk.powerCut("drops"));
}

describe("the log continues", () => {
  test("with every entry, under one voter, another disk and another cluster", async () => {
    const disk = new FaultyDisk();
    const { charter, configuration } = await survivorOn(disk, {
      commands,
      undecided: 2,
    });
    let epoch: Epoch | undefined;
    await recover(disk, (seen) => {
      epoch = seen;
    });
    const { storageId, clusterId, image, payloads } = await start(disk);
    expect(payloads).toEqual(["one", "two", "three", "four", "five", "six"]);
    expect(charter.founders.map((each) => each.storageId)).not.toContain(storageId);
    expect(clusterId).toMatch(/^[0-9a-f]{32}$/);
    expect(clusterId).not.toBe(charter.clusterId);
    expect(image).toMatchObject({ last: 8, decidedThrough: 8, compactedThrough: 0 });
    expect(image.configuration).toEqual({
      version: configuration.version + 1,
      slot: 6,
      members: [{ id: SURVIVOR, storageId, role: "voter", address: ADDRESS, prio: 0 }],
      nextNodeId: configuration.nextNodeId,
    });
    expect(image.accepted).toEqual({ round: ORIGIN.round + 1_000_000, prio: 0, node: SURVIVOR });
    expect(epoch).toBe(epochOf(image.accepted));
  });

  test("without a configuration that was not decided, whose new id stays used", async () => {
    const { image, payloads } = await recovered({ isGrowing: true });
    expect(payloads).toEqual(["one", "two", "three", "four", "five", "six"]);
    expect(image.configuration).toMatchObject({ version: 2, slot: 6, nextNodeId: 5 });
  });

  test.each([false, true])(
    "from a snapshot on; an undecided configuration: %s",
    async (isGrowing) => {
      const bytes = new Uint8Array(5_000).fill(3);
      const { image, payloads, snapshots } = await recovered({
        isGrowing,
        snapshot: { through: 5, bytes },
      });
      expect(payloads).toEqual(["five", "six"]);
      expect(image).toMatchObject({ compactedThrough: 5, last: 8 });
      expect(snapshots).toMatchObject([{ id: SNAPSHOT, slot: 5, bytes: 5_000 }]);
    },
  );
});

test("a full disk leaves the old files unchanged, and no new ones", async () => {
  const made = await survivorDisk({ commands });
  const disk = made();
  disk.capacityBytes = 200_000; // a copy of the log does not fit
  await expect(recover(disk)).rejects.toThrow(/ENOSPC/);
  await cancelReplacement(disk, "/data");
  expect(await disk.list("/data")).toEqual(["ENGINE"]);
  await expect(disk.list("/data/recovered")).rejects.toThrow("ENOENT");
  disk.capacityBytes = Number.POSITIVE_INFINITY;
  expect((await start(disk)).payloads).toEqual(["one", "two", "three", "four"]);
});

test("after a crash at any point, the old or the new files are usable, and the replacement can be repeated", async () => {
  const snapshot = { through: 3, bytes: new Uint8Array(500).fill(3) };
  const made = await survivorDisk({ commands, snapshot });
  const whole = made();
  let sealing = Number.POSITIVE_INFINITY;
  whole.before = ({ number, path }) => {
    if (path === "/data/ENGINE.sealed") sealing = Math.min(sealing, number);
  };
  await recover(whole);
  const ends = new Set<string>();
  for (let operation = 1; operation <= whole.operations; operation++) {
    for (const end of ["kill", "drops", "keeps", "random"] as const) {
      if (operation < sealing && end !== "kill") continue; // it only writes files of its own
      const disk = made();
      let after = disk;
      disk.before = ({ number }) => {
        if (number !== operation) return;
        const cut = end === "random" ? createPrng(operation) : end;
        after = cut === "kill" ? disk.kill() : disk.powerCut(cut);
      };
      expect(isCrash(await recover(disk).catch((error) => error))).toBe(true);
      const found = await start(after).catch(String);
      const { payloads = [] } = typeof found === "string" ? {} : found;
      let state: "neither" | "old" | "new" = "neither";
      if (typeof found !== "string") state = payloads.length === 2 ? "old" : "new";
      ends.add(state);
      if (typeof found === "string") expect(found).toContain("/data is being recovered: run");
      const more = state === "old" ? ["meanwhile"] : [];
      if (state === "old") await appendCommand(after, "meanwhile");
      if (state !== "new") await recover(after);
      const { payloads: all, snapshots } = await start(after);
      expect(all).toEqual(["three", "four", ...more, "five", "six"]);
      expect(snapshots).toMatchObject([{ id: SNAPSHOT }]);
      await finishReplacement(after, "/data");
      expect(await after.list(oldPlace("/data"))).toEqual(["ENGINE.sealed"]);
      const names = (await after.list("/data")).filter((name) => !name.endsWith(".tmp"));
      expect(names).toEqual(["ENGINE", "PREDECESSORS"]);
      const { founding } = await withStoppedWal(
        { directory: "/data", disk: after },
        async (log) => log,
      );
      const clusterId = founding.type === "formed" ? founding.charter.clusterId : "";
      expect((await readLineage(after, "/data")).predecessorsOf(clusterId)).toHaveLength(1);
    }
  }
  expect([...ends]).toEqual(["old", "neither", "new"]);
});

test("a power cut may follow a kill that left names in the page cache", async () => {
  const made = await survivorDisk({ commands });
  const whole = made();
  const flushes: number[] = [];
  let sealing = Number.POSITIVE_INFINITY;
  whole.before = ({ name, path, number }) => {
    const isMove = name === "syncDirectory" && number > sealing;
    if (isMove && !path.startsWith("/data/before-recovery")) flushes.push(number);
    if (path === "/data/ENGINE.sealed") sealing = Math.min(sealing, number);
  };
  await recover(whole);
  expect(flushes.length).toBeGreaterThan(5);
  for (const flush of flushes) {
    for (let later = 1; ; later++) {
      const killed = made();
      let left = killed;
      killed.before = ({ number }) => {
        if (number === flush) left = killed.kill();
      };
      await expect(recover(killed)).rejects.toSatisfy(isCrash);
      let cut: FaultyDisk | undefined;
      left.before = ({ number }) => {
        if (number === later) cut = left.powerCut("drops");
      };
      const ended = await recover(left).catch((error) => error);
      if (cut === undefined) break;
      expect(isCrash(ended)).toBe(true);
      const found = await start(cut).catch(() => undefined);
      if (found?.payloads.includes("five") !== true) await recover(cut);
      expect((await start(cut)).payloads).toEqual(["one", "two", "three", "four", "five", "six"]);
    }
  }
});

/** The old node serves again, and takes another command. */
async function appendCommand(disk: Disk, command: string): Promise<void> {
  const storage = await openWal({ directory: "/data", node: SURVIVOR, disk, segmentBytes: 4_096 });
  const { image } = storage.recovered();
  const at = slot(image.last + 1);
  const payload = encodeUtf8(command);
  const place = { slot: at, origin: ORIGIN, previousChain: image.lastChain };
  const entry = createEntry({ ...place, kind: "app", payload });
  const ops = [{ type: "append", entries: [entry] }] as const;
  await storage.write({ seq: 1, image: { ...image, last: at, lastChain: entry.chain }, ops });
  await storage.close();
}

// On a real disk, because FaultyDisk does not list subdirectories.
test("a system file in the database of RocksDB does not keep it from being replaced", async () => {
  const directory = mkdtempSync(join(tmpdir(), "replaced-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  mkdirSync(join(directory, "log/db"), { recursive: true });
  for (const name of ["ENGINE.sealed", "log/db/CURRENT", "log/db/.DS_Store"]) {
    writeFileSync(join(directory, name), "");
  }
  await finishReplacement(nodeDisk, directory);
  expect(readdirSync(join(directory, "log"))).toEqual([]);
  expect(readdirSync(join(oldPlace(directory), "log/db"))).toEqual(["CURRENT"]);
});
