/** Reads entries from the journal's segment files. */
import { join } from "node:path";
import { messageOf, OracleError } from "../../base/errors.ts";
import type { Slot } from "../../base/ids.ts";
import { type Disk, isErrno } from "../../disk/disk.ts";
import { segmentName } from "../../disk/recovery.ts";
import { decodeEntry, type Entry, recordLength } from "../core/model/entry.ts";
import type { Extent } from "./extents.ts";

/** Bytes that are read at once, if the extent is smaller. */
const READ_AHEAD_BYTES = 256 * 1024;

/**
 * Keeps the last bytes that it read, because callers mostly read consecutive entries, which are
 * next to each other on disk.
 */
export class ReadWindow {
  readonly #disk: Disk;
  readonly #directory: string;
  /** The segment and position of `#bytes`. */
  #segment = -1;
  #at = 0;
  #bytes: Uint8Array = new Uint8Array(0);

  /** @param directory of the journal. */
  constructor(disk: Disk, directory: string) {
    this.#disk = disk;
    this.#directory = directory;
  }

  /**
   * @returns copies of an extent's entries; undefined if its segment was deleted.
   * @throws OracleError TSO_STORAGE
   */
  async entries(extent: Extent): Promise<Entry[] | undefined> {
    const { segment, at, bytes } = extent;
    const path = join(this.#directory, segmentName(segment));
    const isInside =
      segment === this.#segment && at >= this.#at && at + bytes <= this.#at + this.#bytes.length;
    if (!isInside) {
      const read = await this.#disk
        .readPart(path, at, Math.max(bytes, READ_AHEAD_BYTES))
        .catch((error: unknown) => {
          if (isErrno(error, "ENOENT")) return undefined;
          throw new OracleError("TSO_STORAGE", `${path} cannot be read: ${messageOf(error)}`, {
            cause: error,
          });
        });
      if (read === undefined) return undefined;
      this.#segment = segment;
      this.#at = at;
      this.#bytes = read;
    }
    try {
      return this.#decode(at - this.#at, at - this.#at + bytes, extent.last);
    } catch (error) {
      if (!(error instanceof OracleError)) throw error;
      throw new OracleError("TSO_STORAGE", `${path} at byte ${at}: ${error.detail}`, {
        cause: error,
      });
    }
  }

  #decode(from: number, to: number, last: Slot): Entry[] {
    const owned = new Uint8Array(this.#bytes.subarray(from, to));
    const entries: Entry[] = [];
    for (let at = 0; at < owned.length; ) {
      const length = recordLength(owned, at);
      const entry = decodeEntry(owned.subarray(at, at + length));
      entries.push(entry);
      if (entry.slot >= last) break; // the rest was truncated from the log, but not from the file
      at += length;
    }
    return entries;
  }
}
