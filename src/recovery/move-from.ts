/**
 * Moves the data of a single node into the directory of a cluster's first node, for `serve paxos
 * --move-from`. Each step is durable before the next one begins: the new directory is complete but
 * for its last file; the old one is sealed, and cannot serve any more; the new one gets that file,
 * and can. A run that finds the old directory unsealed begins anew, because a single node may have
 * granted more on it since. One that finds it sealed does the last step.
 */

import { realpath } from "node:fs/promises";
import { basename, dirname, join, relative, resolve } from "node:path";
import { EXIT, ExitError, usageError } from "../base/exit-codes.ts";
import { failpoint, failpointsArmed } from "../base/failpoints.ts";
import type { NodeId } from "../base/ids.ts";
import type { Logger } from "../base/logger.ts";
import {
  type Disk,
  isErrno,
  listIfExists,
  type ReplacingDisk,
  removeIfExists,
} from "../disk/disk.ts";
import { hasJournal } from "../disk/journal.ts";
import { nodeDisk } from "../disk/node-disk.ts";
import { readLockedFileDirectory } from "../oracle/drivers/file.ts";
import {
  MOVED_TO,
  type Move,
  type MovePlace,
  readMove,
  writeMove,
} from "../oracle/drivers/moved.ts";
import { findOriginal } from "../oracle/drivers/rust/directory.ts";
import { takeOverOriginal } from "../oracle/drivers/rust/migration.ts";
import type { ListedNode } from "../paxos/forming/messages.ts";
import { resolveDiskRoom } from "../paxos/node/disk-room.ts";
import type { JoinOptions } from "../paxos/node/options.ts";
import { findDirectory, isLogDirectory } from "../paxos/storage/directory.ts";
import type { StorageEngine } from "../paxos/storage/log-storage.ts";
import {
  buildDirectory,
  completeDirectory,
  isIncomplete,
} from "../paxos/storage/offline/new-directory.ts";
import { firstNode, randomId } from "./first-node.ts";

/** In the new directory, so that each later start can tell that the old one is done with. */
const MOVED_FROM: MovePlace = { name: "MOVED-FROM", unfinished: "MOVED-FROM.tmp" };

export interface MoveOptions {
  /** The directory of the single node: `--move-from`. */
  readonly from: string;
  /** The new node. For the move it must be the only one in `--peers`. */
  readonly membership: {
    readonly node: NodeId | undefined;
    readonly peers: readonly ListedNode[];
    /** Where the other nodes will reach it. */
    readonly address: string;
    readonly join: JoinOptions | undefined;
    readonly dataDir: string;
  };
  /** `--storage`. */
  readonly engine: StorageEngine;
  readonly logger: Logger;
  /** @defaultValue this machine's file system */
  readonly disk?: ReplacingDisk | undefined;
}

interface Places {
  readonly disk: Disk;
  readonly from: string;
  readonly to: string;
  /**
   * The name in `from` that leads to `to`, if any: some services may write to one directory only.
   * From the moment that it exists, no release starts a single node on `from`.
   */
  readonly beside: ReadonlySet<string>;
}

/**
 * Returns once the node can be started with the data of `from`. Does nothing if that was moved
 * before.
 * @throws ExitError or OracleError if `from` has no data, is in use or damaged, or was moved
 * elsewhere, or if the node's own directory has other data
 */
export async function moveFrom(options: MoveOptions): Promise<void> {
  const { membership, engine, logger, disk = nodeDisk } = options;
  if (options.from === "") throw usageError("--move-from is empty, and must be a directory");
  const [from, to] = [resolve(options.from), resolve(membership.dataDir)];
  const places = { disk, from, to, beside: await namesInside(from, to) };
  if (await isLogDirectory(disk, to)) return checkEarlierMove(places);
  if (engine !== "wal")
    throw usageError(
      `--move-from makes a directory of the engine wal: leave out --storage ${engine}`,
    );
  await checkPlaces(places);
  if ((await readMove(disk, from, MOVED_TO)) === undefined) {
    onlyNode(membership);
    await checkRoom(disk, to);
    await takeOverOriginal({ directory: from, disk, logger });
  }
  const lock = await disk.lock(from);
  try {
    await lock.beginWriting?.();
    for (const warning of lock.warnings ?? [])
      logger.warn({ event: "directory-lock-weak", directory: from }, warning);
    const earlier = await readMove(disk, from, MOVED_TO);
    if (earlier === undefined) await buildAndSeal(places, membership);
    else await checkInterrupted(places, earlier);
    await disk.syncDirectory(from); // a killed run may have left the seal in the page cache alone
    if (failpointsArmed()) await failpoint("move/sealed");
    await completeDirectory(disk, to);
    if (failpointsArmed()) await failpoint("move/completed");
  } finally {
    await lock.release();
  }
  logger.info({ event: "data-moved", from, to }, `the data of ${from} was moved to ${to}`);
}

/** @throws ExitError unless the node begins a cluster of its own */
function onlyNode({ node, peers, join }: MoveOptions["membership"]): NodeId {
  if (node !== undefined && peers.length === 1 && join === undefined) return node;
  throw usageError(
    "--move-from begins a cluster of one node: list only this one in --peers and --tso-peers, without --join, and add the others when it serves",
  );
}

async function buildAndSeal(places: Places, membership: MoveOptions["membership"]): Promise<void> {
  const node = onlyNode(membership);
  const { disk, from, to, beside } = places;
  await refuseOtherMove(places);
  const tables = await readLockedFileDirectory({ directory: from, disk }, beside);
  const clusterId = randomId();
  await buildDirectory(disk, to, {
    command: `tsoracle serve paxos --data-dir ${to} --move-from ${from}`,
    ...firstNode({ clusterId, node, address: membership.address }, tables),
  });
  const move: Move = { clusterId, node, from, to };
  await writeMove(disk, to, MOVED_FROM, move);
  if (failpointsArmed()) await failpoint("move/built");
  await writeMove(disk, from, MOVED_TO, move);
}

/**
 * @throws ExitError if the new node would find its disk nearly full, and the old one were sealed
 */
async function checkRoom(disk: Disk, to: string): Promise<void> {
  const free = await freeBytesFor(disk, to);
  const { lowBytes } = resolveDiskRoom();
  if (free >= lowBytes) return;
  const mebibytes = (bytes: number): number => Math.floor(bytes / 1024 / 1024);
  throw new ExitError(
    EXIT.failed,
    `the disk of --data-dir ${to} has ${mebibytes(free)} MiB free, and a node needs ${mebibytes(lowBytes)}. Nothing was changed`,
  );
}

/** Also for a directory that does not exist yet. */
async function freeBytesFor(disk: Disk, directory: string): Promise<number> {
  return disk.freeBytes(directory).catch((error: unknown) => {
    if (!isErrno(error, "ENOENT") || dirname(directory) === directory) throw error;
    return freeBytesFor(disk, dirname(directory));
  });
}

/**
 * An interrupted run for `from` may have left a record in `to`, which would count as a foreign file
 * there. One for another directory may have sealed that: what it has built must stay.
 */
async function refuseOtherMove({ disk, from, to }: Places): Promise<void> {
  if (!(await isIncomplete(disk, to))) return;
  const other = await readMove(disk, to, MOVED_FROM);
  if (other !== undefined && other.from !== from)
    throw usageError(
      `--data-dir ${to} is for the data of ${other.from}, which was not moved completely: give another directory`,
    );
  for (const name of [MOVED_FROM.name, MOVED_FROM.unfinished])
    await removeIfExists(disk, join(to, name));
}

/** The old directory is sealed, and no node can start on the new one: is it that of this move? */
async function checkInterrupted({ disk, from, to }: Places, earlier: Move): Promise<void> {
  const found = await readMove(disk, to, MOVED_FROM);
  if (found?.clusterId === earlier.clusterId && (await isIncomplete(disk, to))) return;
  await findDirectory(disk, to, "wal"); // another command may have been interrupted there since
  throw usageError(
    `the data of --move-from ${from} was moved to ${earlier.to}, and --data-dir ${to} does not have it: ` +
      `mount its disk, and give that directory. If it is lost, ${from} is no substitute, because it would ` +
      "grant values twice: replace this node if the cluster has others",
  );
}

/** A start after the move: the node's own directory must have the data of `from`. */
async function checkEarlierMove({ disk, from, to, beside }: Places): Promise<void> {
  const [sealed, own] = [
    await readMove(disk, from, MOVED_TO),
    await readMove(disk, to, MOVED_FROM),
  ];
  const isSame = sealed !== undefined && sealed.clusterId === own?.clusterId;
  // the operator may delete a directory that nothing needs
  const isGone = async (): Promise<boolean> =>
    sealed === undefined &&
    own?.from === from &&
    !(await hasJournal({ disk, directory: from, beside }));
  if (isSame || (await isGone())) return completeDirectory(disk, to);
  throw usageError(
    `--data-dir ${to} has the data of a node already, and not that of --move-from ${from}: ` +
      `to go on with it, leave out --move-from; to move the data of ${from}, give an empty directory`,
  );
}

/** @throws ExitError if there is nothing to move */
async function checkPlaces({ disk, from }: Places): Promise<void> {
  const names = await listIfExists(disk, from).catch((error: unknown) => {
    if (isErrno(error, "ENOTDIR")) return [];
    throw error;
  });
  if (names.some((name) => name.endsWith(".seg") || name === MOVED_TO.name)) return;
  if ((await findOriginal(disk, from)).stage !== "absent") return;
  throw usageError(
    `--move-from ${from}: there is no data of \`tsoracle serve file\`; give its --state-dir`,
  );
}

/** @throws ExitError if both are the same directory */
async function namesInside(from: string, to: string): Promise<ReadonlySet<string>> {
  const [name = ""] = relative(await realPathOf(from), await realPathOf(to)).split("/");
  if (name === "")
    throw usageError(
      `--data-dir and --move-from are both ${from}: give a new directory, which may be ${join(from, "node")}`,
    );
  return new Set(name === ".." ? [] : [name]);
}

/** The path without symbolic links, also of a directory that does not exist yet. */
async function realPathOf(path: string): Promise<string> {
  try {
    return await realpath(path);
  } catch (error) {
    if (!isErrno(error, "ENOENT") || dirname(path) === path) throw error;
    return join(await realPathOf(dirname(path)), basename(path));
  }
}
