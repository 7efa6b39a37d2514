/** Reads the directory of a stopped node without modifying it. */
import { join } from "node:path";
import { OracleError } from "../../../lib/base/errors.ts";
import type { Disk } from "../../../lib/disk/disk.ts";
import { inspectLocked } from "../../../lib/disk/journal.ts";
import { nodeDisk } from "../../../lib/disk/node-disk.ts";
import { guardStorage } from "../../../lib/disk/storage-error.ts";
import { checkLogDirectory, type LogDirectory } from "../directory.ts";
import { DAMAGE_REMEDY, JournalReader, readEntries } from "../journal-reader.ts";
import type { StoppedLog } from "../log-storage.ts";
import { SnapshotFiles } from "../snapshot-files.ts";
import type { Progress } from "../snapshot-metas.ts";

export interface StoppedWal extends StoppedLog {
  readonly entries: number;
  readonly frames: number;
  readonly segments: { readonly first: number; readonly last: number };
  /** Whether the next start will remove a write that a crash interrupted. */
  readonly torn: boolean;
}

export interface StoppedWalOptions {
  readonly directory: string;
  /** @defaultValue this machine's file system */
  readonly disk?: Disk | undefined;
  /** Called while snapshots are checked. */
  readonly onProgress?: Progress | undefined;
}

/**
 * Runs all startup checks and verifies every byte of the snapshots, without modifying anything.
 * @throws OracleError the same errors as `openWal`, and TSO_WRONG_FORMAT if the directory is
 * missing or empty.
 */
export function inspectWal(
  options: StoppedWalOptions,
): Promise<Omit<StoppedWal, "read" | "readSnapshot">> {
  return withStoppedWal(options, async (wal) => wal);
}

/** Like `inspectWal`. The directory stays locked until both `use` and `last` have finished. */
export async function withStoppedWal<T>(
  { directory, disk = nodeDisk, onProgress }: StoppedWalOptions,
  use: (wal: StoppedWal) => Promise<T>,
  last?: (result: T) => Promise<void>,
): Promise<T> {
  const parts = await guardStorage(directory, () => checkLogDirectory(disk, directory, "wal"));
  if (parts === undefined) {
    throw new OracleError("TSO_WRONG_FORMAT", `${directory} does not hold the data of a node`);
  }
  const lock = await guardStorage(parts.log, () => disk.lock(parts.log));
  try {
    const wal = await guardStorage(directory, () => readWal({ disk, parts, onProgress }));
    const result = await use(wal);
    await last?.(result);
    return result;
  } finally {
    await lock.release();
  }
}

/**
 * Reads and verifies the log and the snapshots. The caller must have locked the log.
 * @throws OracleError the same errors as `openWal`.
 */
export async function readWal({
  disk,
  parts,
  onProgress,
}: {
  readonly disk: Disk;
  readonly parts: LogDirectory;
  readonly onProgress?: Progress | undefined;
}): Promise<StoppedWal> {
  const reading = new JournalReader();
  const found = await inspectLocked({
    disk,
    directory: parts.log,
    remedy: DAMAGE_REMEDY,
    replay: (frame) => reading.frame(frame),
    verify: () => reading.verify(),
  });
  const { node, boot, founding, image } = reading.state;
  const { usable, unusable } = await SnapshotFiles.inspect(disk, parts.snapshots, onProgress);
  const { frames, firstSegment, lastSegment, torn } = found;
  const files = { disk, directory: parts.log, extents: reading.replay.extents };
  return {
    engine: "wal",
    node,
    boot,
    founding,
    image,
    frames,
    torn,
    unusable,
    storageId: Buffer.from(found.storageId).toString("hex"),
    entries: reading.replay.entriesRead,
    segments: { first: firstSegment, last: lastSegment },
    snapshots: usable,
    read: (range) => readEntries(files, range, image?.last),
    readSnapshot: (id, position, length) =>
      disk.readPart(join(parts.snapshots, `${id}.data`), position, length),
  };
}
