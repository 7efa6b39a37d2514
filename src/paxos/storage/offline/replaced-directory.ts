/**
 * Replaces the contents of a node's data directory in place, because a mount point or a service's
 * directory cannot be renamed. The new files are created in `recovered/`. The old `ENGINE` is then
 * renamed, after which no release starts a node on the old files. The new `ENGINE` is written last.
 * The files that are present show how far an interrupted run got:
 *
 *     ENGINE                  a node can start on the old files; `recovered/` is ignored
 *     ENGINE.sealed           no node can start; the old files are moving to `before-recovery/`
 *     ENGINE.moved            no node can start; the new files are moving into place
 *     ENGINE.moved, ENGINE    a node can start on the new files
 *
 * A file is moved by creating and flushing a hard link before the old name is removed.
 */
import { dirname, join } from "node:path";
import { OracleError } from "../../../lib/base/errors.ts";
import {
  type Disk,
  isErrno,
  listIfExists,
  type ReplacingDisk,
  removeIfExists,
} from "../../../lib/disk/disk.ts";
import { guardStorage } from "../../../lib/disk/storage-error.ts";
import {
  DATABASE,
  ENGINE,
  isLogDirectory,
  MOVED,
  resolveLayout,
  SEALED,
  writeEngine,
} from "../directory.ts";
import { readLineage, refuseMarkedDirectory } from "../lineage.ts";
import { buildDirectory, discardDirectory, type NewDirectory } from "./new-directory.ts";

/** The file that overrides the addresses of the old cluster's members, if it exists. */
const ADDRESSES = "ADDRESSES";

/** The directory in which the new files are created. */
function stagingDirectory(directory: string): string {
  return join(directory, "recovered");
}

/** The directory in which the old files are kept. */
export function oldPlace(directory: string): string {
  return join(directory, "before-recovery");
}

/**
 * Creates the new files. The caller must have locked the directory and the old log in it.
 * @param content includes the command to rerun after an interruption.
 * @throws OracleError TSO_WRONG_FORMAT if old files from an earlier replacement exist;
 * TSO_INVALID_OPTION if the cluster has already been recovered on another node; TSO_STORAGE.
 */
export async function prepareReplacement(
  disk: Disk,
  directory: string,
  content: NewDirectory & { readonly command: string },
): Promise<void> {
  await refuseMarkedDirectory(disk, directory);
  const old = oldPlace(directory);
  if ((await listIfExists(disk, old)).length > 0) {
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `${old} contains the data that an earlier recovery replaced: move it elsewhere or delete it`,
    );
  }
  await buildDirectory(disk, stagingDirectory(directory), content);
  const { charter, predecessor } = content;
  if (predecessor === undefined) return;
  await guardStorage(directory, async () => {
    const lineage = await readLineage(disk, directory);
    const predecessors = [predecessor, ...lineage.predecessorsOf(predecessor)];
    await lineage.addPredecessors(charter.clusterId, predecessors);
  });
}

/**
 * Seals the old files and moves the new ones into place. All files of the old log must be closed.
 * @throws OracleError TSO_STORAGE. If the old files were already sealed, `finishReplacement` can be
 * retried.
 */
export async function replaceDirectory(disk: ReplacingDisk, directory: string): Promise<void> {
  await guardStorage(directory, async () => {
    await removeIfExists(disk, join(directory, SEALED)); // left by an interrupted run
    await moveFile(disk, join(directory, ENGINE), join(directory, SEALED));
  });
  await finishReplacement(disk, directory);
}

/** Deletes the new files, if the old ones are not sealed. */
export async function cancelReplacement(disk: ReplacingDisk, directory: string): Promise<void> {
  if (await isLogDirectory(disk, directory)) {
    await discardDirectory(disk, stagingDirectory(directory));
  }
}

/** Whether the old files are sealed and the replacement has not finished. */
export async function isBeingReplaced(disk: Disk, directory: string): Promise<boolean> {
  const names = await listIfExists(disk, directory);
  return names.includes(MOVED) || (names.includes(SEALED) && !names.includes(ENGINE));
}

/**
 * Completes a replacement that has already sealed the old files.
 * @returns false if no replacement is in progress.
 * @throws OracleError TSO_STORAGE
 */
export async function finishReplacement(disk: ReplacingDisk, directory: string): Promise<boolean> {
  if (!(await isBeingReplaced(disk, directory))) return false;
  const names = await listIfExists(disk, directory);
  await guardStorage(directory, async () => {
    const [now, next, old] = [directory, stagingDirectory(directory), oldPlace(directory)].map(
      resolveLayout,
    );
    if (now === undefined || next === undefined || old === undefined) return;
    // The last changes of an interrupted run may exist only in the page cache.
    await disk.syncDirectory(directory);
    await disk.makeDirectory(oldPlace(directory));
    if (!names.includes(MOVED)) {
      await moveDatabase(disk, now.log, old.log);
      await moveFiles(disk, now.log, old.log);
      await moveFiles(disk, now.snapshots, old.snapshots);
      if (names.includes(ADDRESSES)) {
        await moveFile(disk, join(directory, ADDRESSES), join(oldPlace(directory), ADDRESSES));
      }
      await moveFile(disk, join(directory, SEALED), join(directory, MOVED));
    }
    await removeIfExists(disk, join(directory, SEALED));
    if (!(await isLogDirectory(disk, directory))) {
      await moveFiles(disk, next.log, now.log);
      await moveFiles(disk, next.snapshots, now.snapshots);
      await writeEngine(disk, directory, "wal");
    }
    await discardDirectory(disk, stagingDirectory(directory));
    await moveFile(disk, join(directory, MOVED), join(oldPlace(directory), SEALED));
  });
  return true;
}

/** Moves the RocksDB database, because the new log refuses files of another engine. */
async function moveDatabase(disk: ReplacingDisk, from: string, to: string): Promise<void> {
  if (!(await listIfExists(disk, from)).includes(DATABASE)) return;
  await moveFiles(disk, join(from, DATABASE), join(to, DATABASE));
  for (const systemFile of await disk.list(join(from, DATABASE))) {
    await disk.remove(join(from, DATABASE, systemFile));
  }
  await disk.removeDirectory(join(from, DATABASE));
  await disk.syncDirectory(from);
}

async function moveFiles(disk: Disk, from: string, to: string): Promise<void> {
  await disk.makeDirectory(to);
  await disk.makeDirectory(from); // a missing directory is treated as empty
  const names = await listIfExists(disk, from);
  for (const name of names) await linkOnce(disk, join(from, name), join(to, name));
  await disk.syncDirectory(to);
  for (const name of names) await disk.remove(join(from, name));
  // Sync even if nothing was moved: files removed by an interrupted run must not reappear among the
  // new files after a crash.
  await disk.syncDirectory(from);
}

async function moveFile(disk: Disk, from: string, to: string): Promise<void> {
  await linkOnce(disk, from, to);
  await disk.syncDirectory(dirname(to));
  await disk.remove(from);
  await disk.syncDirectory(dirname(from));
}

/** Creates a hard link, unless an interrupted run has already created it. */
async function linkOnce(disk: Disk, from: string, to: string): Promise<void> {
  await disk.link(from, to).catch((error: unknown) => {
    if (!isErrno(error, "EEXIST")) throw error;
  });
}
