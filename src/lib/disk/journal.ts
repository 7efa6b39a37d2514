/**
 * Creates, opens and inspects a journal: an append-only sequence of checksummed frames in segment
 * files. Each frame contains the caller's metadata (`meta`), which is repeated in every frame, and
 * operations that are replayed in order (`ops`). `frame.ts` defines the format, `recovery.ts` reads
 * it and `journal-writer.ts` appends to it.
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { OracleError } from "../base/errors.ts";
import type { DirectoryLock, Disk } from "./disk.ts";
import type { Frame, FrameAddress, FrameContent } from "./frame.ts";
import { Journal } from "./journal-writer.ts";
import {
  damaged,
  KEEP_FILES,
  listSegments,
  type Recovered,
  recoverSegments,
  segmentName,
} from "./recovery.ts";
import { guardStorage } from "./storage-error.ts";

export interface JournalOptions {
  readonly disk: Disk;
  readonly directory: string;
  /**
   * The path from which `directory` was resolved. Writes fail once it leads to another journal.
   * @defaultValue `directory`
   */
  readonly configuredPath?: string | undefined;
  /**
   * The full length of a segment's file. The file is filled with zeros before use, so that a flush
   * need not extend it.
   * @defaultValue 8 MiB
   */
  readonly segmentBytes?: number | undefined;
  /** Advice for the operator, added to the error for a damaged directory. */
  readonly remedy?: string | undefined;
  /** Names of other files that may be in the directory. @defaultValue none */
  readonly allowedFiles?: ReadonlySet<string> | undefined;
}

export interface JournalCreation extends JournalOptions {
  /** The directory lock, if the caller already holds it. The journal releases it on close. */
  readonly lock?: DirectoryLock | undefined;
}

export interface JournalOpening extends JournalOptions {
  /**
   * Called in order with every frame that is still needed, before the journal can be used. If it
   * throws, opening fails.
   */
  readonly replay: (frame: Frame & FrameAddress) => void;
  /** Called after the last frame, for checks that need all frames. If it throws, opening fails. */
  readonly verify?: (() => void) | undefined;
  /**
   * Returns this process's initial metadata, given the newest metadata on disk. `openJournal` makes
   * it durable before it returns.
   */
  readonly revive: (newestMeta: Uint8Array) => Uint8Array;
}

const SEGMENT_BYTES = 8 * 1024 * 1024;

/**
 * Creates the directory and a journal with one frame.
 * @param storageId 16 random bytes. Pass them if the caller's other records refer to the ID.
 * @throws OracleError TSO_WRONG_FORMAT if the directory already contains a journal or foreign
 * files.
 */
export async function createJournal(
  options: JournalCreation,
  first: FrameContent,
  storageId: Uint8Array = randomBytes(16),
): Promise<Journal> {
  const { disk, directory, allowedFiles, segmentBytes = SEGMENT_BYTES } = options;
  return guardStorage(directory, async () => {
    await disk.makeDirectory(directory);
    return withLock(options, async (lock) => {
      await lock.beginWriting?.();
      const { segments, unfinished } = await listSegments(disk, directory, allowedFiles);
      if (segments.length > 0) {
        throw new OracleError("TSO_WRONG_FORMAT", `${directory} already contains a journal`);
      }
      for (const name of unfinished) await disk.remove(join(directory, name));
      const journal = new Journal({
        disk,
        directory,
        configuredPath: options.configuredPath,
        segmentBytes,
        storageId,
        lock,
        firstSegment: 1,
        torn: false,
      });
      await journal.beginSegment({
        number: 1,
        firstSegment: 1,
        before: { seq: 0, bodyCrc: 0 },
        kind: "batch",
        content: first,
      });
      return journal;
    });
  });
}

/**
 * Whether the directory contains a journal. False if the directory is missing or empty, or if a
 * crash interrupted `createJournal`.
 */
export async function hasJournal({
  disk,
  directory,
  allowedFiles,
}: JournalOptions): Promise<boolean> {
  return guardStorage(
    directory,
    async () => (await listSegments(disk, directory, allowedFiles)).segments.length > 0,
  );
}

/**
 * Opens an existing journal. The newest frame may exist only in the page cache, so it is rewritten
 * to a new segment before the caller can rely on it.
 * @throws OracleError TSO_LOCKED if the directory is in use; TSO_STORAGE if it is damaged or the
 * disk fails; TSO_WRONG_FORMAT if it has a newer format or contains foreign files.
 */
export async function openJournal(options: JournalOpening): Promise<Journal> {
  const { disk, directory, allowedFiles, segmentBytes = SEGMENT_BYTES, revive } = options;
  return guardStorage(directory, () =>
    withLock(options, async (lock) => {
      await lock.beginWriting?.();
      const { segments, unfinished } = await listSegments(disk, directory, allowedFiles);
      if (segments.length === 0) {
        throw new OracleError("TSO_WRONG_FORMAT", `${directory} contains no journal`);
      }
      await disk.closeFilesToOthers?.(directory);
      const recovered = await replayAll(options, segments);
      const { newest, before, lastSegment, storageId } = recovered;
      // A killed process may have left a segment whose directory entry is not durable. If only the
      // next segment's entry survived a power loss, that segment would appear to be missing.
      await disk.syncDirectory(directory);
      for (const name of unfinished) await disk.remove(join(directory, name));
      const { torn } = recovered;
      const journal = new Journal({
        disk,
        directory,
        configuredPath: options.configuredPath,
        segmentBytes,
        storageId,
        lock,
        firstSegment: newest.firstSegment,
        torn,
      });
      await journal.beginSegment({
        number: lastSegment + 1,
        firstSegment: newest.firstSegment,
        before,
        kind: "recover",
        content: { meta: revive(newest.meta), ops: newest.ops },
      });
      try {
        for (const number of recovered.stale) {
          await disk.remove(join(directory, segmentName(number)));
        }
      } catch (error) {
        await journal.close();
        throw error;
      }
      return journal;
    }),
  );
}

/** A summary of a journal on disk. */
export interface JournalFound {
  readonly storageId: Uint8Array;
  /** The oldest and the newest segment that are needed. */
  readonly firstSegment: number;
  readonly lastSegment: number;
  readonly frames: number;
  readonly torn: boolean;
  /** `seq` and `meta` of the newest frame. */
  readonly seq: number;
  readonly meta: Uint8Array;
}

/**
 * Performs the same reads and checks as `openJournal`, without modifying anything.
 * @throws OracleError in the same cases as `openJournal`.
 */
export async function inspectJournal(
  options: Omit<JournalOpening, "revive">,
): Promise<JournalFound> {
  return guardStorage(options.directory, () =>
    withLock(options, async (lock) => {
      const found = await inspectLocked(options);
      await lock.release();
      return found;
    }),
  );
}

/** Like `inspectJournal`, for a caller that already holds the directory lock. */
export async function inspectLocked(
  options: Omit<JournalOpening, "revive">,
): Promise<JournalFound> {
  const { disk, directory, allowedFiles, replay } = options;
  const { segments } = await listSegments(disk, directory, allowedFiles);
  if (segments.length === 0) {
    throw new OracleError("TSO_WRONG_FORMAT", `${directory} contains no journal`);
  }
  let frames = 0;
  const counted = (frame: Frame & FrameAddress): void => {
    replay(frame);
    frames += 1;
  };
  const { storageId, newest, lastSegment, torn } = await replayAll(
    { ...options, replay: counted },
    segments,
  );
  const { firstSegment, seq, meta } = newest;
  return { storageId, firstSegment, lastSegment, frames, torn, seq, meta };
}

/** Replays every needed frame, and appends `remedy` to any error about damage. */
async function replayAll(
  { disk, directory, remedy, replay, verify }: Omit<JournalOpening, "revive">,
  segments: readonly number[],
): Promise<Recovered> {
  try {
    const recovered = await recoverSegments(disk, directory, segments);
    for await (const frame of recovered.frames) replayOne(directory, replay, frame);
    verify?.();
    return recovered;
  } catch (error) {
    if (!(error instanceof OracleError) || error.code !== "TSO_STORAGE") throw error;
    throw new OracleError(
      "TSO_STORAGE",
      `${error.detail}. Nothing was changed. ${remedy ?? ""}`.trimEnd(),
      { cause: error.cause },
    );
  }
}

/** Adds the frame's location to any error from the caller's `replay`. */
function replayOne(
  directory: string,
  replay: JournalOpening["replay"],
  frame: Frame & FrameAddress,
): void {
  try {
    replay(frame);
  } catch (error) {
    if (!(error instanceof OracleError)) throw error;
    // `replayAll` appends the remedy only to TSO_STORAGE.
    const what = error.code === "TSO_STORAGE" ? error.detail : `${error.detail}. ${KEEP_FILES}`;
    throw new OracleError(
      error.code,
      damaged(join(directory, segmentName(frame.segment)), frame.opsAt, what).detail,
      { cause: error },
    );
  }
}

async function withLock<T>(
  { disk, directory, lock: held }: JournalCreation,
  use: (lock: DirectoryLock) => Promise<T>,
): Promise<T> {
  const lock = held ?? (await disk.lock(directory));
  try {
    return await use(lock);
  } catch (error) {
    await lock.release();
    throw error;
  }
}
