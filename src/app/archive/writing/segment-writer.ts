/** Appends records to the segments of one machine, whose directory it locks. */
import { basename, join } from "node:path";
import { OracleError } from "../../../lib/base/errors.ts";
import { failpoint } from "../../../lib/base/failpoints.ts";
import type { Logger } from "../../../lib/base/logger.ts";
import {
  type DirectoryLock,
  type Disk,
  type DiskFile,
  removeIfExists,
} from "../../../lib/disk/disk.ts";
import { SECTOR } from "../../../lib/disk/frame.ts";
import { advanceCursor, type Cursor } from "../../../machine/feed.ts";
import {
  type ArchiveRecord,
  decodeSegment,
  encodeRecord,
  formatSegmentName,
  hasSize,
  listSegments,
  type SegmentFile,
} from "../files/segments.ts";

export interface SegmentWriterParts {
  readonly disk: Disk;
  readonly logger: Logger;
  readonly segmentBytes?: number | undefined;
}

interface OpenSegment {
  readonly path: string;
  readonly file: DiskFile;
  bytes: number;
  /** The position and the first sector of the last record, which has its checksums. */
  last: { readonly at: number; readonly head: Uint8Array } | undefined;
}

/**
 * The size at which a segment ends, because it is read as a whole. Its last record can exceed this.
 */
const SEGMENT_BYTES = 8 * 1024 * 1024;

/** Creates a directory if necessary, and locks it for writing. @throws OracleError TSO_LOCKED */
export async function lockForWriting(
  directory: string,
  { disk, logger }: SegmentWriterParts,
): Promise<DirectoryLock> {
  await disk.makeDirectory(directory, { closesParent: true });
  await disk.closeFilesToOthers?.(directory);
  const lock = await disk.lock(directory);
  try {
    for (const warning of lock.warnings ?? []) logger.warn({ event: "archive-lock" }, warning);
    await lock.beginWriting?.();
    return lock;
  } catch (error) {
    await lock.release();
    throw error;
  }
}

/**
 * Writes the segments of one machine. Existing segments are never written again, so a torn record
 * stays at the end of its file.
 */
export class SegmentWriter {
  readonly directory: string;
  readonly #lock: DirectoryLock;
  readonly #parts: SegmentWriterParts;
  #serial = 0;
  #open: OpenSegment | undefined;

  private constructor(directory: string, lock: DirectoryLock, parts: SegmentWriterParts) {
    this.directory = directory;
    this.#lock = lock;
    this.#parts = parts;
  }

  static async open(directory: string, parts: SegmentWriterParts): Promise<SegmentWriter> {
    return new SegmentWriter(directory, await lockForWriting(directory, parts), parts);
  }

  /** Returns the cursor of the last record on disk, once that is durable. */
  async findEnd(): Promise<Cursor | undefined> {
    const { disk } = this.#parts;
    for (const { path } of (await listSegments(disk, this.directory)).toReversed()) {
      // A killed process may have left a record that is readable, but not durable yet.
      const file = await disk.open(path);
      await file.datasync().finally(() => file.close());
      const last = decodeSegment(path, await disk.read(path)).records.at(-1);
      if (last !== undefined) return last.items.reduce(advanceCursor, last.after);
    }
    return undefined;
  }

  /** Keeps the names of lost segments from being used again, because a range file has them. */
  reserveSerials(serials: readonly number[]): void {
    this.#serial = serials.reduce((a, b) => Math.max(a, b), this.#serial);
  }

  /** Makes a record durable, and returns the segment that has it. */
  async append(record: ArchiveRecord): Promise<SegmentFile> {
    if (this.#lock.failure !== undefined) throw this.#lock.failure;
    if ((this.#open?.bytes ?? 0) >= (this.#parts.segmentBytes ?? SEGMENT_BYTES)) {
      await this.endSegment();
    }
    // A write after a truncation would restore the size, and leave a hole.
    await this.check();
    this.#open ??= await this.#create(record.after);
    const segment = this.#open;
    const bytes = encodeRecord(record);
    await segment.file.write(bytes, segment.bytes).catch(async (error: unknown) => {
      // On a full volume, each attempt would otherwise leave another file, and take any free room.
      if (segment.bytes === 0) await removeIfExists(this.#parts.disk, segment.path);
      throw error;
    });
    await failpoint("archive/before-flush");
    await segment.file.datasync();
    segment.last = { at: segment.bytes, head: new Uint8Array(bytes.subarray(0, SECTOR)) };
    segment.bytes += bytes.length;
    await this.check();
    return { name: basename(segment.path), bytes: segment.bytes };
  }

  /**
   * Checks that the open segment is still in the archive. Writes through a descriptor succeed even
   * after its file has left the archive, so this reads the last record back by its path.
   * @throws OracleError TSO_STORAGE
   */
  async check(): Promise<void> {
    if (this.#open?.last === undefined) return;
    const { disk } = this.#parts;
    const { path, bytes, last } = this.#open;
    const isIntact =
      (await hasSize(disk, path, bytes)) &&
      Buffer.compare(await disk.readPart(path, last.at, SECTOR), last.head) === 0;
    if (isIntact) return;
    throw new OracleError(
      "TSO_STORAGE",
      `${path} was removed, replaced or truncated while it was being written. Copy the files of an archive instead of changing them`,
    );
  }

  /** Closes the open segment, so that the next record begins a new segment. */
  async endSegment(): Promise<void> {
    await this.check();
    const file = this.#open?.file;
    this.#open = undefined;
    await file?.close();
  }

  async close(): Promise<void> {
    try {
      await this.#open?.file.close();
    } finally {
      await this.#lock.release();
    }
  }

  async #create(after: Cursor): Promise<OpenSegment> {
    const { disk } = this.#parts;
    this.reserveSerials([await findLastSerial(disk, this.directory)]);
    const path = join(this.directory, formatSegmentName(++this.#serial, after));
    const file = await disk.create(path);
    try {
      await disk.syncDirectory(this.directory);
    } catch (error) {
      await file.close();
      throw error;
    }
    return { path, file, bytes: 0, last: undefined };
  }
}

/**
 * Returns the highest serial in a directory. It includes files that were compressed or renamed, so
 * that they can return to their places.
 */
export async function findLastSerial(disk: Disk, directory: string): Promise<number> {
  const serials = (await disk.list(directory)).map((name) => Number(/^\d{10}/.exec(name) ?? 0));
  return serials.reduce((a, b) => Math.max(a, b), 0);
}
