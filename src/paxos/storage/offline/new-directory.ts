/**
 * Creates a node's data directory from existing data. The directory has no `ENGINE` file until the
 * last step, so no release starts a node on it before then. An `INCOMPLETE` file shows the next run
 * that it may delete the files of an interrupted run.
 */
import { join } from "node:path";
import { encodeUtf8 } from "../../../lib/base/encoding/bytes.ts";
import { OracleError } from "../../../lib/base/errors.ts";
import { type NodeId, slot } from "../../../lib/base/ids.ts";
import { invariant } from "../../../lib/base/invariant.ts";
import {
  type Disk,
  isErrno,
  listIfExists,
  type ReplacingDisk,
  removeIfExists,
} from "../../../lib/disk/disk.ts";
import { INCOMPLETE, readIncompletion } from "../../../lib/disk/incomplete.ts";
import { createJournal } from "../../../lib/disk/journal.ts";
import type { Journal } from "../../../lib/disk/journal-writer.ts";
import { guardStorage } from "../../../lib/disk/storage-error.ts";
import { configurationCodec } from "../../core/model/configuration.ts";
import type { Entry } from "../../core/model/entry.ts";
import type { Image, PersistOp } from "../../core/model/image.ts";
import type { Charter } from "../../forming/charter.ts";
import {
  checkLogDirectory,
  isLogDirectory,
  type LogDirectory,
  refuseForeignFiles,
  resolveLayout,
  writeEngine,
} from "../directory.ts";
import { DAMAGE_REMEDY, stateCodec } from "../journal-reader.ts";
import { encodeOp } from "../log-ops.ts";
import type { NewSnapshot, SnapshotMeta } from "../log-storage.ts";
import type { NodeState } from "../node-state.ts";
import { SnapshotFiles } from "../snapshot-files.ts";
import { readWal } from "./stopped-wal.ts";

/** A snapshot's metadata and its bytes, in the format of `snapshot-format.ts`. */
export interface GivenSnapshot {
  /** 32 hex digits. */
  readonly id: string;
  /** If this includes a size and a checksum, the bytes must match them. */
  readonly about: SnapshotMeta | NewSnapshot;
  readonly pieces: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
}

export interface NewDirectory {
  readonly node: NodeId;
  /**
   * The id of the new disk: 32 random hex digits, matching this node's entry in the configuration.
   */
  readonly storageId: string;
  /**
   * Identifies the cluster. The founders must be the members in slot 1 of the log, because a
   * joining node derives its first entry from them.
   */
  readonly charter: Charter;
  /** The cluster that this one is recovered from, which `prepareReplacement` stores (rule M10). */
  readonly predecessor?: string | undefined;
  /** The image after all entries, which are all decided. */
  readonly image: Image;
  /**
   * The entries after `image.compactedThrough`, in order. Each array becomes one write, so it
   * should hold at most a few MiB.
   */
  readonly entries: AsyncIterable<readonly Entry[]> | Iterable<readonly Entry[]>;
  /** At least one snapshot is required if the log does not begin with entry 1. */
  readonly snapshots: AsyncIterable<GivenSnapshot> | Iterable<GivenSnapshot>;
}

interface Builder {
  /** The command to rerun after an interruption, which is recorded in `INCOMPLETE`. */
  readonly command: string;
  /** The same command as releases up to 0.11.0 recorded it. */
  readonly unquotedCommand?: string | undefined;
}

/**
 * Durably creates everything except `ENGINE`, and then verifies it as a starting node would. Files
 * left by an earlier run are deleted first. The caller must ensure that runs do not overlap.
 * @throws OracleError TSO_WRONG_FORMAT if the directory is in use, contains other files, or was
 * left by another command; TSO_STORAGE.
 */
export async function buildDirectory(
  disk: Disk,
  directory: string,
  { command, unquotedCommand, ...content }: NewDirectory & Builder,
): Promise<void> {
  await guardStorage(directory, async () => {
    await disk.makeDirectory(directory);
    if (await isLogDirectory(disk, directory)) {
      throw new OracleError("TSO_WRONG_FORMAT", `${directory} already holds the data of a node`);
    }
    const parts = resolveLayout(directory);
    await claimDirectory(disk, directory, { command, unquotedCommand });
    await writeSnapshots(disk, parts, content);
    const journal = await writeLog(disk, parts, content);
    try {
      const { image } = await readWal({ disk, parts });
      invariant(
        image?.last === content.image.last,
        "the new log ends at the last slot of its image",
      );
    } finally {
      await journal.close();
    }
  });
}

/**
 * Performs the last step, after which a node can be started on the directory. It is idempotent.
 * @throws OracleError TSO_STORAGE
 */
export async function completeDirectory(disk: Disk, directory: string): Promise<void> {
  await guardStorage(directory, async () => {
    if (await isLogDirectory(disk, directory)) {
      await disk.syncDirectory(directory); // an interrupted run may not have synced it
    } else {
      await writeEngine(disk, directory, "wal");
    }
    await removeIfExists(disk, join(directory, INCOMPLETE));
  });
}

/**
 * Whether `buildDirectory` has started on the directory and `completeDirectory` has not finished.
 */
export async function isIncomplete(disk: Disk, directory: string): Promise<boolean> {
  return (await listIfExists(disk, directory)).includes(INCOMPLETE);
}

/** Deletes only the files that `buildDirectory` has created. */
export async function discardDirectory(disk: ReplacingDisk, directory: string): Promise<void> {
  if (!(await isIncomplete(disk, directory)) || (await isLogDirectory(disk, directory))) return;
  const parts = resolveLayout(directory);
  await deleteFiles(disk, parts);
  for (const path of [parts.log, parts.snapshots]) await removeEmpty(disk, path);
  await disk.remove(join(directory, INCOMPLETE)); // last, in case this run is interrupted
  await removeEmpty(disk, directory);
}

/** Removes a directory unless it contains other files. */
async function removeEmpty(disk: ReplacingDisk, path: string): Promise<void> {
  await disk.removeDirectory(path).catch((error: unknown) => {
    if (!isErrno(error, "ENOENT") && !isErrno(error, "ENOTEMPTY")) throw error;
  });
}

async function deleteFiles(disk: Disk, { log, snapshots }: LogDirectory): Promise<void> {
  for (const part of [log, snapshots]) {
    for (const name of await listIfExists(disk, part)) await disk.remove(join(part, name));
  }
}

/**
 * Stores the command in `INCOMPLETE`, or deletes the files of an earlier run that has stored it.
 * @throws OracleError TSO_WRONG_FORMAT if another command was started here. That command may have
 * sealed its source since, in which case its files here are the only usable copy.
 */
async function claimDirectory(
  disk: Disk,
  directory: string,
  { command, unquotedCommand = command }: Builder,
): Promise<void> {
  const formatMark = (text: string) => `This directory is not complete. Run again: ${text}\n`;
  const mark = formatMark(command);
  const path = join(directory, INCOMPLETE);
  const names = await listIfExists(disk, directory);
  const found = await readIncompletion(disk, directory, names);
  if (found.status === "building") {
    if (found.line !== mark && found.line !== formatMark(unquotedCommand)) {
      throw new OracleError("TSO_WRONG_FORMAT", `${path}: ${found.line.trim()}`);
    }
    await disk.syncDirectory(directory); // an interrupted run may not have synced it
    return deleteFiles(disk, resolveLayout(directory));
  }
  if (found.status === "absent") {
    await checkLogDirectory(disk, directory, "wal");
  } else {
    refuseForeignFiles(
      directory,
      names.filter((name) => name !== INCOMPLETE),
    );
  }
  // An empty file is kept, so that a reserved directory is marked at every moment.
  const isEmpty = found.status === "reserved" && !found.isTorn;
  if (!isEmpty) await removeIfExists(disk, path);
  const file = await (isEmpty ? disk.open(path) : disk.create(path));
  try {
    await file.write(encodeUtf8(mark), 0);
    await file.datasync();
  } finally {
    await file.close();
  }
  await disk.syncDirectory(directory);
}

async function writeSnapshots(
  disk: Disk,
  { snapshots: directory }: LogDirectory,
  { snapshots }: Pick<NewDirectory, "snapshots">,
): Promise<void> {
  const { files } = await SnapshotFiles.open(disk, directory);
  try {
    for await (const { id, about, pieces } of snapshots) {
      const sink = await files.stage(id);
      for await (const piece of pieces) await sink.write(piece);
      await sink.finish(about);
    }
  } finally {
    await files.close();
  }
}

/** Returns the journal while it is still open, so that its directory stays locked. */
async function writeLog(
  disk: Disk,
  { log: directory }: LogDirectory,
  { node, storageId, charter, image, entries }: Omit<NewDirectory, "snapshots">,
): Promise<Journal> {
  const { compactedThrough, compactedOrigin, compactedChain } = image;
  const contentOf = (after: Image, ops: readonly PersistOp[]) => {
    const state: NodeState = { node, boot: 0, founding: { type: "formed", charter }, image: after };
    return { meta: stateCodec.encode(state), ops: ops.map(encodeOp) };
  };
  // As in a running node, the image in each frame describes the log up to that frame.
  let written: Image = {
    ...image,
    last: compactedThrough,
    lastOrigin: compactedOrigin,
    lastChain: compactedChain,
    decidedThrough: compactedThrough,
  };
  const point = { slot: compactedThrough, origin: compactedOrigin, chain: compactedChain };
  const begin: PersistOp = { type: "install", point, keepTail: false };
  const journal = await createJournal(
    { disk, directory, remedy: DAMAGE_REMEDY },
    contentOf(written, compactedThrough > 0 ? [begin] : []),
    Buffer.from(storageId, "hex"),
  );
  try {
    for await (const batch of entries) {
      const last = batch.at(-1);
      if (last === undefined) continue;
      const config = batch.findLast(({ kind }) => kind === "config");
      written = {
        ...written,
        last: last.slot,
        lastOrigin: last.origin,
        lastChain: last.chain,
        decidedThrough: slot(last.slot),
        configuration: config ? configurationCodec.decode(config.payload) : written.configuration,
      };
      await journal.append(contentOf(written, [{ type: "append", entries: batch }]));
    }
    await journal.append(contentOf(image, []));
    return journal;
  } catch (error) {
    await journal.close();
    throw error;
  }
}
