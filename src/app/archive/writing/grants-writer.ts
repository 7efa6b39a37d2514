/** Writes the file of grants of one base, at a cost that follows the changed sequences. */
import type { ReplacingDisk } from "../../../lib/disk/disk.ts";
import type { IssuedSequence } from "../../../machine/losses.ts";
import { encodeWrite } from "../files/grants.ts";
import { hasSize } from "../files/segments.ts";
import { replaceFile } from "./durable-files.ts";

/**
 * The file is compacted once it exceeds `factor` times its compact size by `slackBytes`. A new base
 * would free the same room, but the old one would stay for `keepDays`.
 */
const GROWTH = { factor: 4, slackBytes: 1024 * 1024 };

export class GrantsWriter {
  readonly #disk: ReplacingDisk;
  readonly #path: string;
  #writes: number;
  /** The size of the file, or 0 until this writer has replaced it, because its end may be torn. */
  #bytes = 0;
  #compactsAt = 0;

  /** @param writes the number of the last write in an existing file, or 0 */
  constructor(disk: ReplacingDisk, path: string, writes: number) {
    this.#disk = disk;
    this.#path = path;
    this.#writes = writes;
  }

  /** The number of the last durable write. */
  get writes(): number {
    return this.#writes;
  }

  /** Makes `changed` durable, which is a part of `all`. After a failure, use a new writer. */
  async write(changed: Iterable<IssuedSequence>, all: Iterable<IssuedSequence>): Promise<void> {
    const write = this.#writes + 1;
    const hasRoom = this.#bytes < this.#compactsAt;
    // A write after a truncation would restore the size, and leave a hole.
    if (hasRoom && (await hasSize(this.#disk, this.#path, this.#bytes))) {
      await this.#append(encodeWrite([...changed], write));
    } else {
      this.#bytes = await replaceFile(this.#disk, this.#path, encodeWrite([...all], write));
      this.#compactsAt = GROWTH.factor * this.#bytes + GROWTH.slackBytes;
    }
    this.#writes = write;
  }

  async #append(records: Iterable<Uint8Array>): Promise<void> {
    const file = await this.#disk.open(this.#path);
    try {
      for (const record of records) {
        await file.write(record, this.#bytes);
        this.#bytes += record.length;
      }
      await file.datasync();
    } finally {
      await file.close();
    }
  }
}
