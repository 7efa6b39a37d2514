/**
 * A segment that is written alongside the running journal and replaces all other segments. Its
 * frames contain the caller's entire state. Until the journal publishes it, it is an unfinished
 * file that the next startup removes. Its frame numbers continue from the journal's position when
 * it was begun.
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import type { Disk, DurableFile } from "./disk.ts";
import {
  type EncodedFrame,
  encodeFrame,
  encodeSegmentHeader,
  type FrameContent,
  SECTOR,
} from "./frame.ts";
import { unfinishedName } from "./recovery.ts";

/** The segment number in the unfinished file's name. No real segment reaches it. */
const NUMBER = Number.MAX_SAFE_INTEGER;
/** The number of zeros per write. It is small, so that a concurrent commit is not delayed long. */
const ZEROS = 1024 * 1024;

interface FrameEnd {
  readonly seq: number;
  readonly bodyCrc: number;
}

/** The completed segment, in which the journal continues. */
export interface FinishedSegment {
  readonly path: string;
  readonly file: DurableFile;
  readonly nonce: Uint8Array;
  /** Length of the file. */
  readonly bytes: number;
  /** Offset and checksum of the last frame, and its size on disk. */
  readonly last: { readonly at: number; readonly seq: number; readonly encoded: EncodedFrame };
}

export class Successor {
  readonly path: string;
  readonly #disk: Disk;
  readonly #file: DurableFile;
  readonly #before: FrameEnd;
  readonly #nonce = randomBytes(16);
  #last: FrameEnd;
  /** Offset of the next frame. */
  #end = SECTOR;
  /** Length of the file. */
  #bytes = SECTOR;

  private constructor(disk: Disk, path: string, file: DurableFile, before: FrameEnd) {
    this.#disk = disk;
    this.path = path;
    this.#file = file;
    this.#before = before;
    this.#last = before;
  }

  /** @param before The journal's newest frame. */
  static async begin(disk: Disk, directory: string, before: FrameEnd): Promise<Successor> {
    const path = join(directory, unfinishedName(NUMBER));
    // Remove any file that an abandoned attempt could not delete.
    await disk.remove(path).catch(() => undefined);
    const successor = new Successor(disk, path, await disk.createDurable(path), before);
    try {
      // Reserve the sector for the header, which is written last.
      await successor.#file.write(new Uint8Array(SECTOR), 0);
    } catch (error) {
      await successor.discard();
      throw error;
    }
    return successor;
  }

  /** The total size of the frames written so far, in bytes. */
  get written(): number {
    return this.#end - SECTOR;
  }

  async append(content: FrameContent): Promise<void> {
    await this.#write(content, 0);
  }

  /**
   * Zero-fills the file to a multiple of `segmentBytes`, leaving at least half a segment free for
   * the journal's next frames.
   */
  async addRoom(segmentBytes: number): Promise<void> {
    const length = Math.ceil(this.#end / segmentBytes + 0.5) * segmentBytes;
    while (this.#bytes < length) {
      const zeros = new Uint8Array(Math.min(length - this.#bytes, ZEROS));
      await this.#file.write(zeros, this.#bytes);
      this.#bytes += zeros.length;
    }
  }

  /** Writes the last frame and the header. After that, the segment only has to be published. */
  async finish(
    content: FrameContent,
    { number, storageId }: { readonly number: number; readonly storageId: Uint8Array },
  ): Promise<FinishedSegment> {
    const at = this.#end;
    const encoded = await this.#write(content, number);
    const header = encodeSegmentHeader({
      number,
      nonce: this.#nonce,
      storageId,
      prevSeq: this.#before.seq,
      prevBodyCrc: this.#before.bodyCrc,
      fileBytes: this.#bytes,
    });
    await this.#file.write(header, 0);
    return {
      path: this.path,
      file: this.#file,
      nonce: this.#nonce,
      bytes: this.#bytes,
      last: { at, seq: this.#last.seq, encoded },
    };
  }

  /** Removes the file. If that fails, the next startup removes it. */
  async discard(): Promise<void> {
    await this.#file.close().catch(() => undefined);
    await this.#disk.remove(this.path).catch(() => undefined);
  }

  /** Only the newest frame's `firstSegment` matters: it causes the other frames to be replayed. */
  async #write(content: FrameContent, firstSegment: number): Promise<EncodedFrame> {
    const { seq, bodyCrc } = this.#last;
    const encoded = encodeFrame(
      { kind: "batch", seq: seq + 1, syncedThrough: seq, firstSegment, ...content },
      { nonce: this.#nonce, prevBodyCrc: bodyCrc },
    );
    await this.#file.write(encoded.bytes, this.#end);
    this.#last = { seq: seq + 1, bodyCrc: encoded.bodyCrc };
    this.#end += encoded.bytes.length;
    this.#bytes = Math.max(this.#bytes, this.#end);
    return encoded;
  }
}
