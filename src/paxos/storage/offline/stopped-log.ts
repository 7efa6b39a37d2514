/** Reads the directory of a stopped node, whichever engine keeps it. */
import { OracleError } from "../../../base/errors.ts";
import { nodeDisk } from "../../../disk/node-disk.ts";
import { isLogDirectory, readEngine } from "../directory.ts";
import type { StoppedLog } from "../log-storage.ts";
import type { Progress } from "../snapshot-metas.ts";
import { withStoppedRocksdb } from "./stopped-rocksdb.ts";
import { type StoppedWal, withStoppedWal } from "./stopped-wal.ts";

/**
 * Checks everything that a start would, and every byte of the snapshots. The directory stays locked
 * until `use` has ended, and then `last`.
 * @param last called once no file of the log is open any more: it may move them.
 * @throws OracleError as the engine does when it opens the directory.
 */
export async function withStoppedLog<T>(
  directory: string,
  onProgress: Progress,
  use: (log: StoppedLog | StoppedWal) => Promise<T>,
  last?: (result: T) => Promise<void>,
): Promise<T> {
  if (!(await isLogDirectory(nodeDisk, directory)))
    throw new OracleError("TSO_WRONG_FORMAT", `${directory} is not that of a node of a cluster`);
  return (await readEngine(nodeDisk, directory)).keptBy === "rocksdb"
    ? withStoppedRocksdb(directory, onProgress, use, last)
    : withStoppedWal({ directory, onProgress }, use, last);
}
