/** Reads the directory of a stopped node, for either disk engine. */

import { join } from "node:path";
import { OracleError } from "../../../lib/base/errors.ts";
import { minSlot } from "../../../lib/base/ids.ts";
import { nodeDisk } from "../../../lib/disk/node-disk.ts";
import { checkLogDirectory, isLogDirectory, type LogDirectory, readEngine } from "../directory.ts";
import type { StoppedLog } from "../log-storage.ts";
import { checkLogFiles, refuseOlderState } from "../rocksdb/lost-writes.ts";
import { openThread, Rocks, readLog, readState, takeContiguous } from "../rocksdb/reader.ts";
import { checkRocksBinding } from "../rocksdb/thread.ts";
import { SnapshotFiles } from "../snapshot-files.ts";
import type { Progress } from "../snapshot-metas.ts";
import { type StoppedWal, withStoppedWal } from "./stopped-wal.ts";

/**
 * Runs all startup checks and verifies every byte of the snapshots. The directory stays locked
 * until both `use` and `last` have finished.
 * @param last called after all files of the log are closed, so it may move them.
 * @throws OracleError the same errors as the engine throws when it opens the directory.
 */
export async function withStoppedLog<T>(
  directory: string,
  onProgress: Progress,
  use: (log: StoppedLog | StoppedWal) => Promise<T>,
  last?: (result: T) => Promise<void>,
): Promise<T> {
  if (!(await isLogDirectory(nodeDisk, directory))) {
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `${directory} is not the data directory of a cluster node`,
    );
  }
  return (await readEngine(nodeDisk, directory)).keptBy === "rocksdb"
    ? withStoppedRocksdb(directory, onProgress, use, last)
    : withStoppedWal({ directory, onProgress }, use, last);
}

/**
 * Reads a stopped node's RocksDB directory, and verifies every entry and every byte of the
 * snapshots. The directory stays locked until both `use` and `last` have finished. RocksDB may
 * rewrite its internal files, but the node's data is unchanged.
 * @throws OracleError the same errors as `openRocksdb`.
 */
export async function withStoppedRocksdb<T>(
  directory: string,
  onProgress: Progress,
  use: (log: StoppedLog) => Promise<T>,
  last?: (result: T) => Promise<void>,
): Promise<T> {
  const parts = await checkLogDirectory(nodeDisk, directory, "rocksdb");
  if (parts === undefined) {
    throw new OracleError("TSO_WRONG_FORMAT", `${directory} does not hold the data of a node`);
  }
  const binding = await checkRocksBinding();
  const lock = await nodeDisk.lock(parts.log);
  try {
    const result = await readRocksdb({ directory, parts, binding, onProgress }, use);
    await last?.(result);
    return result;
  } finally {
    await lock.release();
  }
}

interface Place {
  readonly directory: string;
  readonly parts: LogDirectory;
  readonly binding: string;
  readonly onProgress: Progress;
}

/** The database is closed when this returns. */
async function readRocksdb<T>(
  { directory, parts, binding, onProgress }: Place,
  use: (log: StoppedLog) => Promise<T>,
): Promise<T> {
  await checkLogFiles(directory);
  const thread = await openThread(parts.log, binding);
  try {
    const rocks = new Rocks(thread, parts.log);
    const found = await readState(rocks);
    await refuseOlderState(directory, found);
    if (found === undefined) {
      throw new OracleError("TSO_WRONG_FORMAT", `${directory} does not hold the data of a node`);
    }
    const { node, boot, founding, image } = found.state;
    if (image !== undefined) await readLog(rocks, image);
    const { usable, unusable } = await SnapshotFiles.inspect(nodeDisk, parts.snapshots, onProgress);
    return await use({
      engine: "rocksdb",
      node,
      storageId: found.storageId,
      boot,
      founding,
      image,
      unusable,
      snapshots: usable,
      read: async ({ after, through, maxBytes }) => {
        const end = minSlot(through, image?.last ?? after);
        return takeContiguous(await rocks.entries(after, end, maxBytes), after, parts.log);
      },
      readSnapshot: (id, position, length) =>
        nodeDisk.readPart(join(parts.snapshots, `${id}.data`), position, length),
    });
  } finally {
    await thread.close();
  }
}
