/** Appends the feed of a machine to its archive. */
import { join } from "node:path";
import { OracleError } from "../../base/errors.ts";
import { failpoint } from "../../base/failpoints.ts";
import type { Logger } from "../../base/logger.ts";
import type { DirectoryLock, Disk, DiskFile } from "../../disk/disk.ts";
import { guardStorage } from "../../disk/storage-error.ts";
import {
  advanceCursor,
  type Cursor,
  findHead,
  formatCursor,
  itemCodec,
  readItem,
} from "../../machine/feed.ts";
import { NotReady } from "../../machine/indexes.ts";
import type { Rows } from "../../machine/rows.ts";
import type { DefinedMachine } from "../machine.ts";
import type { Reads } from "../reads.ts";
import {
  type ArchiveRecord,
  decodeSegment,
  encodeRecord,
  formatSegmentName,
  listSegments,
} from "./segments.ts";

/** The options of `node.archive`. */
export interface ArchiveOptions {
  /** The archive, which is created if necessary. Each machine has a subdirectory in it. */
  readonly directory: string;
  /** Stops archiving, once the changes that this node has applied are durable. */
  readonly signal?: AbortSignal | undefined;
}

export interface ArchiveParts {
  readonly machine: DefinedMachine;
  readonly reads: Reads;
  readonly disk: Disk;
  readonly logger: Logger;
  readonly signal: AbortSignal;
  /** The limit for one attempt to reach the leader, in ms. */
  readonly deadlineMs: number;
  readonly segmentBytes?: number | undefined;
}

/** A segment is read as a whole. Both sizes can be exceeded by the last thing that is added. */
const SEGMENT_BYTES = 8 * 1024 * 1024;
const RECORD_BYTES = 256 * 1024;

export function writeArchive(root: string, parts: ArchiveParts): Promise<void> {
  const directory = join(root, parts.machine.name);
  return guardStorage(directory, async () => {
    await parts.disk.makeDirectory(directory);
    const lock = await parts.disk.lock(directory);
    try {
      for (const warning of lock.warnings ?? [])
        parts.logger.warn({ event: "archive-lock" }, warning);
      await lock.beginWriting?.();
      await new Archiver(directory, lock, parts).run();
    } finally {
      await lock.release();
    }
  });
}

class Archiver {
  readonly #directory: string;
  readonly #lock: DirectoryLock;
  readonly #parts: ArchiveParts;
  #serial = 0;
  #file: DiskFile | undefined;
  #bytes = 0;

  constructor(directory: string, lock: DirectoryLock, parts: ArchiveParts) {
    this.#directory = directory;
    this.#lock = lock;
    this.#parts = parts;
  }

  async run(): Promise<void> {
    const { machine, reads, signal } = this.#parts;
    let cursor = await this.#findEnd();
    await this.#catchUp();
    try {
      for (let isLast = false; !isLast; ) {
        isLast = signal.aborted;
        const { rows, seed } = machine.openFeed();
        // The copy keeps the items that the retention drops while they are being written.
        if (cursor === undefined || this.#readBatch(rows, cursor, 1).length > 0)
          cursor = await this.#copy(rows.clone(), seed, cursor);
        else
          await reads.nextChange(signal).catch((error: unknown) => {
            if (error !== signal.reason) throw error;
          });
      }
    } finally {
      await this.#file?.close();
    }
  }

  /** Existing segments are never written again, so a torn record stays at the end of its file. */
  async #findEnd(): Promise<Cursor | undefined> {
    const { disk } = this.#parts;
    const segments = await listSegments(disk, this.#directory);
    this.#serial = segments.at(-1)?.serial ?? 0;
    for (const { path } of segments.toReversed()) {
      // A killed process may have left a record that is readable, but not durable yet.
      const file = await disk.open(path);
      await file.datasync().finally(() => file.close());
      const last = decodeSegment(path, await disk.read(path)).records.at(-1);
      if (last !== undefined) return last.items.reduce(advanceCursor, last.after);
    }
    return undefined;
  }

  /** A replica that is behind would take the end of the archive for a lost cursor. */
  async #catchUp(): Promise<void> {
    const { machine, reads, signal, deadlineMs } = this.#parts;
    for (;;) {
      try {
        await reads.startLoop(() => machine.openFeed(), { deadlineMs, signal: undefined });
        return;
      } catch (error) {
        const isLate =
          error instanceof OracleError && ["TSO_NO_LEADER", "TSO_DEADLINE"].includes(error.code);
        if (signal.aborted || !(isLate || error instanceof NotReady)) throw error;
      }
    }
  }

  /** A new archive begins with the oldest retained item, or with an empty record. */
  async #copy(rows: Rows, seed: number, from: Cursor | undefined): Promise<Cursor> {
    const { logger, machine } = this.#parts;
    let after = from ?? findOldest(rows);
    do {
      const items = this.#readBatch(rows, after, RECORD_BYTES);
      await this.#append({ seed, after, items });
      after = items.reduce(advanceCursor, after);
      if (items.some((item) => itemCodec.decode(item).type === "migration"))
        logger.warn(
          { event: "archive-needs-backup", machine: machine.name },
          `the archive in ${this.#directory} has passed a migration, so it cannot be applied to earlier backups. Take a new backup`,
        );
    } while (after.position < findHead(rows).position);
    return after;
  }

  #readBatch(rows: Rows, after: Cursor, bytesMax: number): readonly Uint8Array[] {
    const items: Uint8Array[] = [];
    try {
      let bytes = 0;
      for (let item = readItem(rows, after); item; item = readItem(rows, item.cursor)) {
        items.push(item.bytes);
        bytes += item.bytes.length;
        if (bytes >= bytesMax) break;
      }
      return items;
    } catch (cause) {
      if (!(cause instanceof OracleError && cause.code === "TSO_CURSOR_LOST")) throw cause;
      const oldest = findOldest(rows);
      const reason =
        after.position < oldest.position
          ? `but the feed now begins after ${formatCursor(oldest)}, so retentionBytes may be too low`
          : "which belongs to another cluster, to a feed that was removed, or to changes that a restore has lost";
      throw new OracleError(
        "TSO_CURSOR_LOST",
        `the archive in ${this.#directory} ends at ${formatCursor(after)}, ${reason}. Archive into a new directory, and then take a new backup`,
        { cause },
      );
    }
  }

  async #append(record: ArchiveRecord): Promise<void> {
    const { disk, segmentBytes = SEGMENT_BYTES } = this.#parts;
    if (this.#lock.failure !== undefined) throw this.#lock.failure;
    if (this.#file === undefined || this.#bytes >= segmentBytes) {
      const [full, name] = [this.#file, formatSegmentName(++this.#serial, record.after)];
      this.#file = await disk.create(join(this.#directory, name));
      this.#bytes = 0;
      await full?.close();
      await disk.syncDirectory(this.#directory);
    }
    const bytes = encodeRecord(record);
    await this.#file.write(bytes, this.#bytes);
    await failpoint("archive/before-flush");
    await this.#file.datasync();
    this.#bytes += bytes.length;
  }
}

/** The first row of a feed consists only of its hash. */
function findOldest(rows: Rows): Cursor {
  const [[position, hash] = []] = rows.entries();
  return { position: Number(position), hash: Number.parseInt(hash ?? "", 16) };
}
