/**
 * Makes the data directory of a node whose log begins with what another place held. Until its last
 * step it has no `ENGINE`, so no release starts a node on it. A file `INCOMPLETE` tells the next
 * run that what a killed one has left may be deleted.
 */
import { join } from "node:path";
import { encodeUtf8 } from "../../../base/encoding/bytes.ts";
import { OracleError } from "../../../base/errors.ts";
import { type NodeId, slot } from "../../../base/ids.ts";
import { invariant } from "../../../base/invariant.ts";
import {
  type Disk,
  isErrno,
  listIfExists,
  type ReplacingDisk,
  removeIfExists,
} from "../../../disk/disk.ts";
import { createJournal } from "../../../disk/journal.ts";
import type { Journal } from "../../../disk/journal-writer.ts";
import { guardStorage } from "../../../disk/storage-error.ts";
import { configurationCodec } from "../../core/model/configuration.ts";
import type { Entry } from "../../core/model/entry.ts";
import type { Image, PersistOp } from "../../core/model/image.ts";
import type { Charter } from "../../forming/charter.ts";
import {
  findDirectory,
  INCOMPLETE,
  isLogDirectory,
  type LogDirectory,
  partsOf,
  writeEngine,
} from "../directory.ts";
import { stateCodec, WAY_OUT } from "../journal-reader.ts";
import { encodeOp } from "../log-ops.ts";
import type { NewSnapshot, SnapshotMeta } from "../log-storage.ts";
import type { NodeState } from "../node-state.ts";
import { SnapshotFiles } from "../snapshot-files.ts";
import { readWal } from "./stopped-wal.ts";

/** The bytes of a snapshot in the format of `snapshot-format.ts`, and what they are. */
export interface GivenSnapshot {
  /** 32 hex digits. */
  readonly id: string;
  /** With size and checksum, the bytes must match them. */
  readonly about: SnapshotMeta | NewSnapshot;
  readonly pieces: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
}

export interface NewDirectory {
  readonly node: NodeId;
  /** Of the new disk: 32 random hex digits, as the configuration names them for this node. */
  readonly storageId: string;
  /**
   * Names the cluster. Its founders are the members in slot 1 of the log: a machine that joins
   * begins with the entry that follows from them.
   */
  readonly charter: Charter;
  /** The cluster that this one is recovered from, which `prepareReplacement` stores (rule M10). */
  readonly predecessor?: string | undefined;
  /** The state after all entries, all of them decided. */
  readonly image: Image;
  /**
   * Those after `image.compactedThrough`, in order. Each list is one write, so it should have a few
   * MiB at most.
   */
  readonly entries: AsyncIterable<readonly Entry[]> | Iterable<readonly Entry[]>;
  /** At least one if the log does not begin with entry 1. */
  readonly snapshots: AsyncIterable<GivenSnapshot> | Iterable<GivenSnapshot>;
}

/**
 * Makes everything but `ENGINE`, durably, and reads it again as a start would. What an earlier run
 * has left there is deleted first. The caller sees to it that there is one such run at a time.
 * @param command what the operator repeats if this is cut off, for the file `INCOMPLETE`.
 * @throws OracleError TSO_WRONG_FORMAT if the directory is in use, has other files, or is left from
 * another command; TSO_STORAGE.
 */
export async function buildDirectory(
  disk: Disk,
  directory: string,
  { command, ...content }: NewDirectory & { readonly command: string },
): Promise<void> {
  await guardStorage(directory, async () => {
    await disk.makeDirectory(directory);
    if (await isLogDirectory(disk, directory))
      throw new OracleError("TSO_WRONG_FORMAT", `${directory} holds the data of a node already`);
    const parts = partsOf(directory);
    const mark = `This directory is not complete. Run again: ${command}\n`;
    if (await isMarked(disk, directory, mark)) await deleteFiles(disk, parts);
    else await markIncomplete(disk, directory, mark);
    await writeSnapshots(disk, parts, content);
    const journal = await writeLog(disk, parts, content);
    try {
      const { image } = await readWal({ disk, parts });
      invariant(image?.last === content.image.last, "the new log ends where it should");
    } finally {
      await journal.close();
    }
  });
}

/**
 * The last step: a node can be started on the directory from here on. May be repeated.
 * @throws OracleError TSO_STORAGE
 */
export async function completeDirectory(disk: Disk, directory: string): Promise<void> {
  await guardStorage(directory, async () => {
    if (await isLogDirectory(disk, directory))
      await disk.syncDirectory(directory); // a killed run may not have come to that
    else await writeEngine(disk, directory, "wal");
    await removeIfExists(disk, join(directory, INCOMPLETE));
  });
}

/** Whether `buildDirectory` has begun there, and `completeDirectory` has not ended. */
export async function isIncomplete(disk: Disk, directory: string): Promise<boolean> {
  return (await listIfExists(disk, directory)).includes(INCOMPLETE);
}

/** Deletes what `buildDirectory` has made, and nothing else. */
export async function discardDirectory(disk: ReplacingDisk, directory: string): Promise<void> {
  if (!(await isIncomplete(disk, directory)) || (await isLogDirectory(disk, directory))) return;
  const parts = partsOf(directory);
  await deleteFiles(disk, parts);
  for (const path of [parts.log, parts.snapshots]) await removeEmpty(disk, path);
  await disk.remove(join(directory, INCOMPLETE)); // last, for a run that is cut off
  await removeEmpty(disk, directory);
}

/** Leaves a directory to which somebody has added files. */
async function removeEmpty(disk: ReplacingDisk, path: string): Promise<void> {
  await disk.removeDirectory(path).catch((error: unknown) => {
    if (!isErrno(error, "ENOENT") && !isErrno(error, "ENOTEMPTY")) throw error;
  });
}

async function deleteFiles(disk: Disk, { log, snapshots }: LogDirectory): Promise<void> {
  for (const part of [log, snapshots])
    for (const name of await listIfExists(disk, part)) await disk.remove(join(part, name));
}

/**
 * Whether the same command began here.
 * @throws OracleError TSO_WRONG_FORMAT for another one: what that has made may be all that is left
 * of a place that it has sealed since.
 */
async function isMarked(disk: Disk, directory: string, mark: string): Promise<boolean> {
  if (!(await isIncomplete(disk, directory))) {
    await findDirectory(disk, directory, "wal"); // refuses other files
    return false;
  }
  await disk.syncDirectory(directory); // a killed run may not have come to that
  const found = new TextDecoder().decode(await disk.read(join(directory, INCOMPLETE)));
  if (found === mark) return true;
  if (!found.endsWith("\n")) return false; // cut off, so it is the only file
  throw new OracleError("TSO_WRONG_FORMAT", `${join(directory, INCOMPLETE)}: ${found.trim()}`);
}

async function markIncomplete(disk: Disk, directory: string, mark: string): Promise<void> {
  await removeIfExists(disk, join(directory, INCOMPLETE));
  const file = await disk.create(join(directory, INCOMPLETE));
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

/** Returns the journal open, so that its directory stays locked. */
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
  // Each frame describes a log that ends with it, as those of a running node do.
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
    { disk, directory, wayOut: WAY_OUT },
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
