/** What `serve paxos --move-from` refuses, and what it takes for a move that was done before. */
import { expect, test } from "vitest";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import {
  fileDriver,
  importIntoFileDirectory,
  initFileDirectory,
  inspectFileDirectory,
  readFileDirectory,
} from "../../../src/oracle/drivers/file.ts";
import { takeOverRustDirectory } from "../../../src/oracle/drivers/rust/migration.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import type { JoinOptions } from "../../../src/paxos/node/options.ts";
import { withStoppedWal } from "../../../src/paxos/storage/offline/stopped-wal.ts";
import { openWal } from "../../../src/paxos/storage/wal.ts";
import { type MoveOptions, moveFrom } from "../../../src/recovery/move-from.ts";
import { readStoppedState } from "../../../src/recovery/state/stopped-node.ts";
import { FaultyDisk, systemError } from "../../../src/testing/faulty-disk.ts";
import { denseFile, replaceFile, stateFile } from "../../support/oracle/original-server.ts";

const peer = (id: number) => ({ id: id as NodeId, address: `127.0.0.1:${7000 + id}` });

interface Flags extends Partial<Omit<MoveOptions, "membership">> {
  readonly to?: string;
  /** How many nodes `--peers` lists. */
  readonly nodes?: number;
  readonly join?: JoinOptions;
}

function move(disk: FaultyDisk, flags: Flags = {}): Promise<void> {
  const { from = "/old", to: dataDir = "/new", nodes = 1, join, engine = "wal" } = flags;
  const { id: node, address } = peer(1);
  const peers = [1, 2, 3].slice(0, nodes).map(peer);
  const membership = { node: nodes === 0 ? undefined : node, address, peers, join, dataDir };
  return moveFrom({ from, membership, engine, logger: silentLogger, disk });
}

/** A single node in each directory, whose sequence `name` has granted 7 values. */
async function singleNodes(...directories: readonly string[]): Promise<FaultyDisk> {
  const disk = new FaultyDisk();
  for (const directory of directories) {
    const tables = new OracleTables();
    tables.change({ type: "sequence", key: directory, first: 0n, next: 7n });
    await importIntoFileDirectory({ directory, disk }, tables);
  }
  return disk;
}

async function write(disk: FaultyDisk, path: string, text = ""): Promise<void> {
  const file = await disk.create(path);
  await file.write(Buffer.from(text), 0);
  await file.close();
}

function sequencesIn(disk: FaultyDisk, directory: string): Promise<readonly string[]> {
  return withStoppedWal({ directory, disk }, async (log) => {
    const { tables } = await readStoppedState(log);
    return [...tables.sequences()].map(([key]) => key);
  });
}

async function expectRefused(disk: FaultyDisk, reason: string, flags?: Flags) {
  await expect(move(disk, flags)).rejects.toThrow(reason);
}

test("refuses a directory without the data of a single node", async () => {
  const disk = await singleNodes();
  const nothing = "--move-from /old contains no data from `tsoracle serve file`";
  await expectRefused(disk, nothing);
  await expectRefused(disk, "--move-from is empty", { from: "" });
  await disk.makeDirectory("/old");
  await expectRefused(disk, nothing);
  await write(disk, "/old/notes.txt");
  await expectRefused(disk, nothing);
  await (await openWal({ directory: "/node", node: 1, disk })).close();
  await expectRefused(disk, nothing.replace("/old", "/node"), { from: "/node" });
  await expectRefused(disk, "the journal's image is malformed", { from: "/node/log" });
});

test("refuses a directory that is in use or damaged", async () => {
  const disk = await singleNodes("/old");
  const driver = await fileDriver({ directory: "/old", disk });
  await expectRefused(disk, "/old is in use");
  await driver.close();
  disk.bytesOf("/old/wal-0000000000000002.seg").fill(1, 520, 530);
  await expectRefused(disk, "/old/wal-0000000000000002.seg at byte 512");
});

test("refuses flags that do not describe a one-node cluster in a new directory", async () => {
  const disk = await singleNodes("/old");
  for (const flags of [{ nodes: 2 }, { nodes: 0, join: {} }, { join: {} }]) {
    await expectRefused(disk, "list only this node", flags);
  }
  await expectRefused(disk, "remove --storage rocksdb", { engine: "rocksdb" });
  await expectRefused(disk, "--data-dir and --move-from are both /old", { to: "/new/../old/" });
  await disk.makeDirectory("/new");
  await write(disk, "/new/notes.txt");
  await expectRefused(disk, "/new/notes.txt does not belong in a node's data directory");
  await (await fileDriver({ directory: "/old", disk })).close();
});

test("refuses a directory that has the data of another cluster", async () => {
  const disk = await singleNodes("/old", "/other");
  const refusal = (from: string) =>
    `--data-dir /new already contains a node's data, which did not come from --move-from ${from}`;
  await move(disk, { from: "/other" });
  await expectRefused(disk, refusal("/old"));
  await expectRefused(disk, refusal("/missing"), { from: "/missing" });
  await (await fileDriver({ directory: "/old", disk })).close();
  expect(await sequencesIn(disk, "/new")).toEqual(["/other"]);
});

test("refuses data that was already moved elsewhere", async () => {
  const disk = await singleNodes("/old");
  await move(disk);
  await expectRefused(disk, "the data of --move-from /old was moved to /new", { to: "/newer" });
});

test("an unfinished move is finished by its own command alone", async () => {
  const disk = await singleNodes("/old", "/other");
  disk.before = ({ name, path }) => {
    if (name === "create" && path.startsWith("/new/ENGINE")) throw new Error("full");
  };
  await expectRefused(disk, "full");
  disk.before = undefined;
  await expectRefused(disk, "--data-dir /new contains an incomplete move from /old", {
    from: "/other",
  });
  await expectRefused(disk, "was moved to /new, but --data-dir /newer does not contain it", {
    to: "/newer",
  });
  await expect(openWal({ directory: "/new", node: 1, disk })).rejects.toThrow("is not complete");
  await move(disk);
  expect(await sequencesIn(disk, "/new")).toEqual(["/old"]);
});

test("a recovery that was interrupted in the new directory is not taken for a move", async () => {
  const disk = await singleNodes("/old");
  await move(disk);
  await disk.rename("/new/ENGINE", "/new/ENGINE.sealed");
  await expectRefused(disk, "tsoracle recover");
  expect(await disk.list("/new")).toEqual(["ENGINE.sealed", "MOVED-FROM"]);
});

test("a disk without room for a node changes nothing for the single one", async () => {
  const disk = await singleNodes("/old");
  disk.capacityBytes = 200 * 1024 * 1024;
  await expectRefused(disk, "has 199 MiB free, but a node needs 256 MiB");
  await expect(disk.list("/new")).rejects.toThrow("ENOENT");
  disk.capacityBytes = Number.POSITIVE_INFINITY;
  disk.before = ({ name, path }) => {
    if (name === "write" && path.startsWith("/new/log")) throw systemError("ENOSPC", path);
  };
  await expectRefused(disk, "ENOSPC");
  await (await fileDriver({ directory: "/old", disk })).close();
  disk.before = undefined;
  await move(disk);
});

test("moves a directory that `serve file` has taken over from Rust tsoracle", async () => {
  const disk = await singleNodes();
  await disk.makeDirectory("/old");
  await replaceFile(disk, "/old", "state", stateFile(1_800_000_000_000));
  await replaceFile(disk, "/old", "dense", denseFile([["orders", 40n]]));
  const lockFile = async () => ({ release: async () => undefined });
  await takeOverRustDirectory({ directory: "/old", disk, lockFile, now: () => 1_800_000_000_000 });
  await move(disk);
  expect(await sequencesIn(disk, "/new")).toEqual(["orders"]);
});

test("no command uses the old directory again", async () => {
  const disk = await singleNodes("/old");
  await move(disk);
  const old = { directory: "/old", disk };
  for (const use of [
    () => fileDriver(old),
    () => inspectFileDirectory(old),
    () => readFileDirectory(old),
    () => initFileDirectory(old),
    () => importIntoFileDirectory(old, new OracleTables()),
  ]) {
    await expect(use()).rejects.toThrow(
      "the data in /old was moved to /new, the directory of node 1 of cluster ",
    );
  }
  disk.bytesOf("/old/MOVED-TO-CLUSTER").fill(0, 20, 30);
  await expect(fileDriver(old)).rejects.toThrow("/old/MOVED-TO-CLUSTER is damaged");
});

test("later starts ignore the old directory, also when it was deleted", async () => {
  const disk = await singleNodes("/old");
  await move(disk);
  await move(disk, { nodes: 3, join: {} });
  for (const name of await disk.list("/old")) await disk.remove(`/old/${name}`);
  await move(disk);
  await initFileDirectory({ directory: "/old", disk });
  await expectRefused(disk, "--data-dir /new already contains a node's data");
});
