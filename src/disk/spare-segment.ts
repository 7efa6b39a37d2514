/**
 * The preallocated, zero-filled file for the next segment. With it, beginning a segment needs only
 * one small write.
 */
import { join } from "node:path";
import type { Disk, DurableFile } from "./disk.ts";
import { unfinishedName } from "./recovery.ts";

/** A segment's file before it receives its final name. */
export interface UnfinishedFile {
  readonly file: DurableFile;
  readonly path: string;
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
  #spare: Promise<UnfinishedFile | undefined> | undefined;

  constructor(options: SpareOptions) {
    this.#options = options;
  }

  /** Starts preallocating the file, if there is none. After a failure it is created on demand. */
  prepare(number: number): void {
    this.#spare ??= this.#fill(number);
  }

  /** Returns the preallocated file, if it has this length. */
  async take(fileBytes: number): Promise<UnfinishedFile | undefined> {
    if (fileBytes === this.#options.segmentBytes) {
      const spare = await this.#spare;
      this.#spare = undefined;
      return spare;
    }
    await this.drop();
    return undefined;
  }

  async drop(): Promise<void> {
    const spare = await this.#spare;
    this.#spare = undefined;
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

  async #fill(number: number): Promise<UnfinishedFile | undefined> {
    let spare: UnfinishedFile | undefined;
    try {
      spare = await this.create(number);
      const { segmentBytes } = this.#options;
      for (let at = 0; at < segmentBytes; at += ZEROS.length) {
        await spare.file.write(ZEROS.subarray(0, segmentBytes - at), at);
      }
      return spare;
    } catch {
      // A failing disk is reported by the next frame or segment.
      if (spare !== undefined) await this.discard(spare);
      return undefined;
    }
  }
}
