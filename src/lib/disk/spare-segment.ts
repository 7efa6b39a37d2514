/**
 * The preallocated, zero-filled file for the next segment. With it, beginning a segment needs only
 * one small write. Filling the file takes many flushes, so a caller that needs it earlier ends the
 * filling, and receives a shorter file.
 */
import { join } from "node:path";
import type { Disk, DurableFile } from "./disk.ts";
import { unfinishedName } from "./recovery.ts";

/** A segment's file before it receives its final name. */
export interface UnfinishedFile {
  readonly file: DurableFile;
  readonly path: string;
}

interface FilledFile extends UnfinishedFile {
  /** The length of the file. All of its zeros are durable. */
  readonly bytes: number;
}

/** Zeros are written in small sequential blocks, so that a frame waits for at most one block. */
const ZEROS = new Uint8Array(262_144);

export interface SpareOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly segmentBytes: number;
}

export class SpareSegment {
  readonly #options: SpareOptions;
  /** Resolves to undefined if the file could not be created. */
  #spare: Promise<FilledFile | undefined> | undefined;
  /** The minimum length that a waiting caller needs. Undefined while no caller waits. */
  #awaitedBytes: number | undefined;

  constructor(options: SpareOptions) {
    this.#options = options;
  }

  /** Starts preallocating the file, if there is none. After a failure it is created on demand. */
  prepare(number: number): void {
    this.#spare ??= this.#fill(number);
  }

  /**
   * Returns the preallocated file with at least `bytesMin` zeros, after at most two more writes.
   * @returns undefined if there is no such file, or if `bytesMin` exceeds a segment.
   */
  async take(bytesMin: number): Promise<FilledFile | undefined> {
    if (bytesMin > this.#options.segmentBytes) {
      await this.drop();
      return undefined;
    }
    this.#awaitedBytes = bytesMin;
    const spare = await this.#spare;
    this.#spare = undefined;
    this.#awaitedBytes = undefined;
    return spare;
  }

  async drop(): Promise<void> {
    const spare = await this.take(0);
    if (spare !== undefined) await this.discard(spare);
  }

  /** Creates an empty file for a segment. */
  async create(number: number): Promise<UnfinishedFile> {
    const { disk, directory } = this.#options;
    const path = join(directory, unfinishedName(number));
    return { file: await disk.createDurable(path), path };
  }

  /**
   * Frees the space immediately, because the disk may be full. A file that cannot be removed now is
   * removed at the next startup.
   */
  async discard({ file, path }: UnfinishedFile): Promise<void> {
    await file.close().catch(() => undefined);
    await this.#options.disk.remove(path).catch(() => undefined);
  }

  async #fill(number: number): Promise<FilledFile | undefined> {
    let spare: UnfinishedFile | undefined;
    try {
      spare = await this.create(number);
      return { ...spare, bytes: await this.#writeZeros(spare.file) };
    } catch {
      // A failing disk is reported by the next frame or segment.
      if (spare !== undefined) await this.discard(spare);
      return undefined;
    }
  }

  /** Returns the length of the file. */
  async #writeZeros(file: DurableFile): Promise<number> {
    const { segmentBytes } = this.#options;
    let bytes = 0;
    while (bytes < (this.#awaitedBytes ?? segmentBytes)) {
      const zeros =
        this.#awaitedBytes === undefined
          ? ZEROS.subarray(0, segmentBytes - bytes)
          : new Uint8Array(this.#awaitedBytes - bytes);
      await file.write(zeros, bytes);
      bytes += zeros.length;
    }
    return bytes;
  }
}
