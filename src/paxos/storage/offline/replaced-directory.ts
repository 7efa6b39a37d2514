/**
 * Replaces what a node's data directory holds, in place: a mount point or a service's directory
 * cannot be renamed. The new files are made in `recovered/`. Then the old `ENGINE` goes, and from
 * there on no release starts a node on the old files. The new `ENGINE` comes last. What is there
 * tells how far a killed run came:
 *
 *     ENGINE                  a node can be started on the old files, whatever is in `recovered/`
 *     ENGINE.sealed           none can; the old files move to `before-recovery/`
 *     ENGINE.moved            none can; the new files move to their places
 *     ENGINE.moved, ENGINE    a node can be started on the new files
 *
 * Files move by a second name, which is flushed before the first one goes.
 */
import { dirname, join } from "node:path";
import { OracleError } from "../../../base/errors.ts";
import {
  type Disk,
  isErrno,
  listIfExists,
  type ReplacingDisk,
  removeIfExists,
} from "../../../disk/disk.ts";
import { guardStorage } from "../../../disk/storage-error.ts";
import {
  DATABASE,
  ENGINE,
  isLogDirectory,
  MOVED,
  partsOf,
  SEALED,
  writeEngine,
} from "../directory.ts";
import { readLineage, refuseSuperseded } from "../lineage.ts";
import { buildDirectory, discardDirectory, type NewDirectory } from "./new-directory.ts";

/** The addresses of the old cluster's members, if they were given new ones. */
const ADDRESSES = "ADDRESSES";

/** Where the new files are made. */
function workPlace(directory: string): string {
  return join(directory, "recovered");
}

/** Where the old files stay. */
export function oldPlace(directory: string): string {
  return join(directory, "before-recovery");
}

/**
 * Makes the new files. The caller has locked the directory, and the old log in it.
 * @param content with what the operator repeats if this is cut off.
 * @throws OracleError TSO_WRONG_FORMAT if there are old files of an earlier replacement;
 * TSO_INVALID_OPTION if the cluster was recovered on another node already; TSO_STORAGE.
 */
export async function prepareReplacement(
  disk: Disk,
  directory: string,
  content: NewDirectory & { readonly command: string },
): Promise<void> {
  await refuseSuperseded(disk, directory);
  const old = oldPlace(directory);
  if ((await listIfExists(disk, old)).length > 0)
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `${old} holds what an earlier recovery has replaced: move it elsewhere, or delete it`,
    );
  await buildDirectory(disk, workPlace(directory), content);
  const { charter, predecessor } = content;
  if (predecessor === undefined) return;
  await guardStorage(directory, async () => {
    const lineage = await readLineage(disk, directory);
    const predecessors = [predecessor, ...lineage.predecessorsOf(predecessor)];
    await lineage.addPredecessors(charter.clusterId, predecessors);
  });
}

/**
 * Seals the old files and puts the new ones in their place. No file of the old log is open.
 * @throws OracleError TSO_STORAGE: if the old files were sealed before, `finishReplacement` can be
 * tried again.
 */
export async function replaceDirectory(disk: ReplacingDisk, directory: string): Promise<void> {
  await guardStorage(directory, async () => {
    await removeIfExists(disk, join(directory, SEALED)); // of a run that was killed here
    await moveFile(disk, join(directory, ENGINE), join(directory, SEALED));
  });
  await finishReplacement(disk, directory);
}

/** Deletes the new files, if the old ones are not sealed. */
export async function cancelReplacement(disk: ReplacingDisk, directory: string): Promise<void> {
  if (await isLogDirectory(disk, directory)) await discardDirectory(disk, workPlace(directory));
}

/** Whether the old files are sealed, and the replacement has not ended. */
export async function isBeingReplaced(disk: Disk, directory: string): Promise<boolean> {
  const names = await listIfExists(disk, directory);
  return names.includes(MOVED) || (names.includes(SEALED) && !names.includes(ENGINE));
}

/**
 * Ends a replacement that had sealed the old files.
 * @returns false if there is none.
 * @throws OracleError TSO_STORAGE
 */
export async function finishReplacement(disk: ReplacingDisk, directory: string): Promise<boolean> {
  if (!(await isBeingReplaced(disk, directory))) return false;
  const names = await listIfExists(disk, directory);
  await guardStorage(directory, async () => {
    const [now, next, old] = [directory, workPlace(directory), oldPlace(directory)].map(partsOf);
    if (now === undefined || next === undefined || old === undefined) return;
    // What a killed run did last may be in the page cache alone.
    await disk.syncDirectory(directory);
    await disk.makeDirectory(oldPlace(directory));
    if (!names.includes(MOVED)) {
      await moveDatabase(disk, now.log, old.log);
      await moveFiles(disk, now.log, old.log);
      await moveFiles(disk, now.snapshots, old.snapshots);
      if (names.includes(ADDRESSES))
        await moveFile(disk, join(directory, ADDRESSES), join(oldPlace(directory), ADDRESSES));
      await moveFile(disk, join(directory, SEALED), join(directory, MOVED));
    }
    await removeIfExists(disk, join(directory, SEALED));
    if (!(await isLogDirectory(disk, directory))) {
      await moveFiles(disk, next.log, now.log);
      await moveFiles(disk, next.snapshots, now.snapshots);
      await writeEngine(disk, directory, "wal");
    }
    await discardDirectory(disk, workPlace(directory));
    await moveFile(disk, join(directory, MOVED), join(oldPlace(directory), SEALED));
  });
  return true;
}

/** The new log refuses files of another engine beside it. */
async function moveDatabase(disk: ReplacingDisk, from: string, to: string): Promise<void> {
  if (!(await listIfExists(disk, from)).includes(DATABASE)) return;
  await moveFiles(disk, join(from, DATABASE), join(to, DATABASE));
  for (const systemFile of await disk.list(join(from, DATABASE)))
    await disk.remove(join(from, DATABASE, systemFile));
  await disk.removeDirectory(join(from, DATABASE));
  await disk.syncDirectory(from);
}

async function moveFiles(disk: Disk, from: string, to: string): Promise<void> {
  await disk.makeDirectory(to);
  await disk.makeDirectory(from); // a directory may be missing, and then has no files
  const names = await listIfExists(disk, from);
  for (const name of names) await linkOnce(disk, join(from, name), join(to, name));
  await disk.syncDirectory(to);
  for (const name of names) await disk.remove(join(from, name));
  // Also without a name: what a killed run has removed must not come back beside the new files.
  await disk.syncDirectory(from);
}

async function moveFile(disk: Disk, from: string, to: string): Promise<void> {
  await linkOnce(disk, from, to);
  await disk.syncDirectory(dirname(to));
  await disk.remove(from);
  await disk.syncDirectory(dirname(from));
}

/** A run that was killed may have done it. */
async function linkOnce(disk: Disk, from: string, to: string): Promise<void> {
  await disk.link(from, to).catch((error: unknown) => {
    if (!isErrno(error, "EEXIST")) throw error;
  });
}
