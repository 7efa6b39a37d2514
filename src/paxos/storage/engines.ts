/** Opens a data directory with the engine that a user has chosen. RocksDB is loaded on first use. */
import type { Disk } from "../../lib/disk/disk.ts";
import { nodeDisk } from "../../lib/disk/node-disk.ts";
import { guardStorage } from "../../lib/disk/storage-error.ts";
import { isLogDirectory, otherEngineError, readEngine } from "./directory.ts";
import { checkDirectoryOption } from "./disk-storage.ts";
import { DISK_ENGINES, type DiskEngine } from "./engine-names.ts";
import type { LogStorage } from "./log-storage.ts";
import type { NodeIdOptions } from "./node-id.ts";
import { openWal } from "./wal.ts";

export interface EngineChoice {
  readonly directory: string;
  readonly engine: DiskEngine;
  /** Returns the option that selects an engine, as the user would write it. */
  readonly formatOption: (engine: DiskEngine) => string;
  /** RocksDB always uses the real file system. @defaultValue this machine's file system */
  readonly disk?: Disk | undefined;
  /** See `WalOptions`. */
  readonly segmentBytes?: number | undefined;
}

/** @throws OracleError as `checkEngine` and the engine do */
export async function openEngine(choice: EngineChoice, node: NodeIdOptions): Promise<LogStorage> {
  await checkEngine(choice);
  const { directory, engine, disk, segmentBytes } = choice;
  if (engine === "wal") return openWal({ directory, disk, segmentBytes, ...node });
  const { openRocksdb } = await import("./rocksdb.ts");
  return openRocksdb({ directory, ...node });
}

/**
 * Checks that the engine can be used on the directory, which is neither created nor changed.
 * @throws OracleError TSO_WRONG_FORMAT if the directory belongs to another engine;
 * TSO_INVALID_OPTION if RocksDB is not installed or does not work on this machine; TSO_STORAGE
 */
export async function checkEngine({
  directory,
  engine,
  formatOption,
  disk = nodeDisk,
}: EngineChoice): Promise<void> {
  checkDirectoryOption(directory);
  const stored = await guardStorage(directory, () => findStoredEngine(disk, directory));
  if (stored !== undefined && stored !== engine) {
    const origin = stored === "wal" ? ", which every restored or recovered directory needs" : "";
    throw otherEngineError(
      { directory, stored, engine },
      `: use ${formatOption(stored)}${origin}. Keep the directory, which is unchanged. To change the engine, add a new node and then remove this one`,
    );
  }
  if (engine === "rocksdb") await (await import("./rocksdb/thread.ts")).checkRocksBinding();
}

/** Returns `undefined` for any other directory, which the engine creates or refuses. */
async function findStoredEngine(disk: Disk, directory: string): Promise<DiskEngine | undefined> {
  if (!(await isLogDirectory(disk, directory))) return undefined;
  const { keptBy } = await readEngine(disk, directory);
  return DISK_ENGINES.find((each) => each === keptBy);
}
