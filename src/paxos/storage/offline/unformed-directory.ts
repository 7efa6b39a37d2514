/**
 * Lets an import, a restore or a move take the directory of a node that has no data: one that has
 * only a permit, or in which a node has waited. The directory is marked as incomplete before any
 * file is deleted, and loses `ENGINE` first, so no node starts on what a crash leaves.
 */
import { join } from "node:path";
import { OracleError } from "../../../lib/base/errors.ts";
import {
  createMarker,
  type Disk,
  isErrno,
  listIfExists,
  type ReplacingDisk,
  removeIfExists,
} from "../../../lib/disk/disk.ts";
import { NEW_CLUSTER, WAITING } from "../../../lib/disk/foreign-files.ts";
import { INCOMPLETE, readIncompletion } from "../../../lib/disk/incomplete.ts";
import { isSegmentName } from "../../../lib/disk/recovery.ts";
import { guardStorage } from "../../../lib/disk/storage-error.ts";
import { DATABASE, ENGINE, isBeforeEngine, readEngine, resolveLayout } from "../directory.ts";
import type { StoppedLog } from "../log-storage.ts";
import { REACHED } from "../rocksdb/lost-writes.ts";
import { withStoppedRocksdb } from "./stopped-log.ts";
import { withStoppedWal } from "./stopped-wal.ts";

/**
 * - `unformed`: a node's directory without data, whose node is stopped.
 * - `running`: a node is running on the directory.
 * - `data`: the disk is pledged to a cluster, belongs to one, or cannot be read.
 * - `other`: the directory is missing, empty, or not a node's.
 */
export type NodeDirectoryKind = "unformed" | "running" | "data" | "other";

const ROCKSDB_FILES = [REACHED, `${REACHED}.tmp`];

/**
 * Classifies a directory without changing its data.
 * @param ifUnformed runs while no node can open the log
 */
export async function inspectNodeDirectory(
  disk: Disk,
  directory: string,
  ifUnformed: () => Promise<void> = async () => undefined,
): Promise<NodeDirectoryKind> {
  const names = await guardStorage(directory, () => listIfExists(disk, directory));
  if (names.includes(ENGINE)) return inspectLog(disk, directory, names, ifUnformed);
  const isNodes = names.includes(NEW_CLUSTER) || names.includes(WAITING);
  if (!isNodes || !names.every(isBeforeEngine)) return "other";
  await guardStorage(directory, ifUnformed);
  return "unformed";
}

/**
 * Deletes the files of a node without data, including its permit, and leaves the directory marked
 * as incomplete. It completes an interrupted run, and does not change any other directory. The
 * caller must ensure that runs do not overlap.
 * @throws OracleError TSO_STORAGE
 */
export async function clearUnformed(disk: ReplacingDisk, directory: string): Promise<void> {
  const kind = await inspectNodeDirectory(disk, directory, async () => {
    await createMarker(disk, directory, INCOMPLETE);
    await removeIfExists(disk, join(directory, ENGINE));
  });
  if (kind === "running" || kind === "data") return;
  await guardStorage(directory, async () => {
    const names = await listIfExists(disk, directory);
    if ((await readIncompletion(disk, directory, names)).status !== "reserved") return;
    await disk.syncDirectory(directory); // `ENGINE` must not reappear without its log.
    const { log, snapshots } = resolveLayout(directory);
    for (const path of [join(log, DATABASE), log, snapshots]) await deleteDirectory(disk, path);
    for (const name of names) {
      const isLeftover = name === NEW_CLUSTER || name === WAITING || name.startsWith(`${ENGINE}.`);
      if ((isLeftover && isBeforeEngine(name)) || ROCKSDB_FILES.includes(name)) {
        await disk.remove(join(directory, name));
      }
    }
    await disk.syncDirectory(directory);
  });
}

async function inspectLog(
  disk: Disk,
  directory: string,
  names: readonly string[],
  ifUnformed: () => Promise<void>,
): Promise<NodeDirectoryKind> {
  const { log, snapshots } = resolveLayout(directory);
  const list = (path: string) => guardStorage(directory, () => listIfExists(disk, path));
  // This saves the time to verify a large state.
  if ((await list(snapshots)).length > 0) return "data";
  let kind: NodeDirectoryKind = "data";
  const act = async (isUnformed: boolean): Promise<void> => {
    if (!isUnformed) return;
    kind = "unformed";
    await guardStorage(directory, ifUnformed);
  };
  const hasLog = async () =>
    (await list(log)).some((name) => isSegmentName(name) || name === DATABASE);
  try {
    if (await hasLog()) await withLog(disk, directory, act);
    // A first start was interrupted. Without this marker, the log may have been lost instead.
    else if (names.includes(WAITING)) await withLock(disk, log, async () => act(!(await hasLog())));
  } catch (error) {
    if (!(error instanceof OracleError) || kind !== "data" || isDiskFailure(error)) throw error;
    return error.code === "TSO_LOCKED" ? "running" : "data";
  }
  return kind;
}

/** Whether an operation has failed, in contrast to files that are damaged. */
function isDiskFailure({ code, cause }: OracleError): boolean {
  return code === "TSO_STORAGE" && cause !== undefined && !(cause instanceof OracleError);
}

async function withLog(
  disk: Disk,
  directory: string,
  last: (isUnformed: boolean) => Promise<void>,
): Promise<void> {
  const isUnformed = async ({ founding }: StoppedLog) => founding.type === "unformed";
  const { keptBy } = await guardStorage(directory, () => readEngine(disk, directory));
  if (keptBy === "rocksdb") await withStoppedRocksdb(directory, () => undefined, isUnformed, last);
  else await withStoppedWal({ directory, disk }, isUnformed, last);
}

async function withLock(disk: Disk, path: string, use: () => Promise<void>): Promise<void> {
  await guardStorage(path, async () => {
    await disk.makeDirectory(path);
    const lock = await disk.lock(path);
    await use().finally(() => lock.release());
  });
}

async function deleteDirectory(disk: ReplacingDisk, path: string): Promise<void> {
  try {
    for (const name of await disk.list(path)) await disk.remove(join(path, name));
    await disk.removeDirectory(path);
  } catch (error) {
    if (!isErrno(error, "ENOENT")) throw error;
  }
}
