/**
 * An open journal. It appends each frame with one durable write, and begins a new segment when the
 * current one is full.
 */
import { randomBytes } from "node:crypto";
import { join, resolve } from "node:path";
import { OracleError } from "../base/errors.ts";
import { failpoint, failpointsArmed } from "../base/failpoints.ts";
import { invariant } from "../base/invariant.ts";
import {
  type DirectoryLock,
  type Disk,
  type DurableFile,
  isErrno,
  type RemoveOptions,
} from "./disk.ts";
import { type ConfiguredDirectory, FileGuard } from "./file-guard.ts";
import {
  type EncodedFrame,
  encodeFrame,
  encodeSegmentHeader,
  type Frame,
  type FrameAddress,
  type FrameContent,
  SECTOR,
} from "./frame.ts";
import { isSegmentName, segmentName } from "./recovery.ts";
import { SpareSegment } from "./spare-segment.ts";
import { storageError } from "./storage-error.ts";
import { Successor } from "./successor.ts";

export interface AppendOptions {
  /** Begins a new segment with this frame. */
  readonly roll?: boolean | undefined;
  /** The oldest segment that is needed once this frame is durable; older ones are deleted. */
  readonly firstSegment?: number | undefined;
}

export interface JournalParts {
  readonly disk: Disk;
  readonly directory: string;
  readonly configuredPath: string | undefined;
  readonly segmentBytes: number;
  readonly storageId: Uint8Array;
  readonly lock: DirectoryLock;
  readonly firstSegment: number;
  readonly torn: boolean;
}

export interface SegmentStart {
  readonly number: number;
  readonly firstSegment: number;
  /**
   * The `seq` and body checksum of the frame before the segment's first frame. Both are zero in a
   * new journal.
   */
  readonly before: { readonly seq: number; readonly bodyCrc: number };
  readonly kind: Frame["kind"];
  readonly content: FrameContent;
  /**
   * The room to provide even if it has not been preallocated, up to `segmentBytes`.
   * @defaultValue that of a short segment
   */
  readonly wantedBytes?: number;
}

/**
 * The length of a short segment, such as the first of each process. It is small because writing it
 * delays startup, and because every startup adds one, which remains until neither it nor any older
 * segment is needed.
 */
const SHORT_SEGMENT_BYTES = 256 * 1024;

/** The segment that frames are appended to. */
interface OpenSegment {
  readonly file: DurableFile;
  readonly guard: FileGuard;
  readonly number: number;
  readonly nonce: Uint8Array;
  /** The length of the segment's file. */
  readonly bytes: number;
  /** Offset of the next frame. */
  end: number;
}

export class Journal {
  readonly storageId: Uint8Array;
  /**
   * Whether opening the journal discarded a write that a crash had interrupted. That write was
   * never acknowledged to a caller.
   */
  readonly torn: boolean;
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #configured: ConfiguredDirectory;
  /** The maximum length of a segment's file, unless its first frames need more. */
  readonly segmentBytes: number;
  readonly #lock: DirectoryLock;
  #segment: OpenSegment | undefined;
  /** Prepares the next segment once this one is half full. */
  readonly #spare: SpareSegment;
  #newest: FrameAddress = { segment: 0, opsAt: 0 };
  #last = { seq: 0, bodyCrc: 0 };
  #firstSegment: number;
  /** The number of the oldest segment for which deletion has not been attempted yet. */
  #oldestFile: number;
  /** Older segments whose files could not be deleted. */
  #undeleted: number[] = [];
  #busy = false;
  #closed = false;
  /**
   * The error of the first failed write or flush. No further write is attempted, because it could
   * report success without being durable.
   */
  #failure: OracleError | undefined;

  /** @internal Use `createJournal` or `openJournal`. */
  constructor(parts: JournalParts) {
    this.#disk = parts.disk;
    this.#directory = parts.directory;
    this.#configured = {
      path: resolve(parts.configuredPath ?? parts.directory),
      isData: isSegmentName,
    };
    this.segmentBytes = parts.segmentBytes;
    this.#spare = new SpareSegment(parts);
    this.#lock = parts.lock;
    this.storageId = parts.storageId;
    this.torn = parts.torn;
    this.#firstSegment = parts.firstSegment;
    this.#oldestFile = parts.firstSegment;
  }

  /** Number of the segment that the next frame goes to, if it fits. */
  get segment(): number {
    return this.#segment?.number ?? 0;
  }

  /** The location of the newest frame. After `openJournal`, this is the rewritten frame. */
  get newest(): FrameAddress {
    return this.#newest;
  }

  /** Number of the oldest segment that is still needed. */
  get firstSegment(): number {
    return this.#firstSegment;
  }

  /** The error that makes the journal reject all further frames, if any. */
  get failure(): OracleError | undefined {
    this.#failure ??= this.#lock.failure;
    return this.#failure;
  }

  /** Warnings about other processes that may also be using the directory. */
  get warnings(): readonly string[] {
    return this.#lock.warnings ?? [];
  }

  /**
   * Estimates whether a frame whose operations have `bytes` in total begins a new segment. Allows
   * two sectors for the rest of the frame.
   */
  wouldRoll(bytes: number): boolean {
    return (
      this.#segment !== undefined && this.#segment.end + bytes + 2 * SECTOR > this.#segment.bytes
    );
  }

  /**
   * Appends a frame, and returns its size on disk once it is durable. Calls must not overlap.
   * @throws OracleError TSO_STORAGE if the write failed, in which case the frame may or may not be
   * durable; TSO_LOCKED if another process writes to the directory (the next segment already
   * exists, or the lock was lost). After either error, the journal accepts no more frames. Throws
   * TSO_CLOSED after `close`.
   */
  async append(content: FrameContent, options: AppendOptions = {}): Promise<number> {
    if (this.failure !== undefined) throw this.failure;
    const segment = this.#segment;
    if (this.#closed || segment === undefined) {
      throw new OracleError("TSO_CLOSED", `the journal in ${this.#directory} is closed`);
    }
    invariant(!this.#busy, "one frame is written at a time");
    const firstSegment = options.firstSegment ?? this.#firstSegment;
    const newestSegment = options.roll === true ? segment.number + 1 : segment.number;
    invariant(
      firstSegment >= this.#firstSegment,
      "the oldest needed segment number never decreases",
      {
        firstSegment,
      },
    );
    invariant(firstSegment <= newestSegment, "the newest segment is always needed", {
      firstSegment,
      newestSegment,
    });
    this.#busy = true;
    try {
      const encoded = this.#encode(segment.nonce, { kind: "batch", firstSegment, content });
      const isFull = segment.end + encoded.bytes.length > segment.bytes;
      let current = segment;
      if (isFull || options.roll === true) {
        await segment.guard.check();
        await segment.file.close();
        // encodes the frame again, with the new segment's nonce; the size stays the same
        current = await this.beginSegment({
          number: segment.number + 1,
          firstSegment,
          before: this.#last,
          kind: "batch",
          content,
          // The frame may have to wait for these zeros, so they are in proportion to recent writes.
          // Doubling keeps a sustained burst from producing many short files.
          wantedBytes: 2 * (segment.end + encoded.bytes.length),
        });
      } else {
        if (failpointsArmed()) await failpoint("journal/before-write");
        await segment.guard.checkDuring(segment.file.write(encoded.bytes, segment.end));
        if (failpointsArmed()) await failpoint("journal/after-write");
        this.#noteWritten(segment, segment.end, encoded);
      }
      if (current.end > current.bytes / 2) this.#spare.prepare(current.number + 1);
      this.#firstSegment = firstSegment;
      if (this.#oldestFile < firstSegment) await this.removeOldSegments();
      return encoded.bytes.length;
    } catch (error) {
      throw this.#poison(error);
    } finally {
      this.#busy = false;
    }
  }

  /** Begins a segment that is written alongside this journal, for use with `replaceBy`. */
  beginSuccessor(): Promise<Successor> {
    return Successor.begin(this.#disk, this.#directory, this.#last);
  }

  /**
   * Switches to `successor`, after appending `content` as its last frame. Its frames must contain
   * everything that is still needed. Returns once the switch is durable, after which
   * `removeOldSegments` frees the space. Calls must not overlap with each other or with `append`.
   * @throws The error of a failed write to `successor`, in which case the journal continues without
   * it. Also throws the same errors as `append`.
   */
  async replaceBy(successor: Successor, content: FrameContent): Promise<void> {
    if (this.failure !== undefined) throw this.failure;
    const segment = this.#segment;
    if (this.#closed || segment === undefined) {
      throw new OracleError("TSO_CLOSED", `the journal in ${this.#directory} is closed`);
    }
    invariant(!this.#busy, "one frame is written at a time");
    this.#busy = true;
    try {
      const number = segment.number + 1;
      const { storageId } = this;
      const { path, file, nonce, bytes, last } = await successor.finish(content, {
        number,
        storageId,
      });
      let guard: FileGuard;
      try {
        await segment.guard.check();
        guard = await this.#publish(path, join(this.#directory, segmentName(number)));
        await segment.file.close();
      } catch (error) {
        throw this.#poison(error);
      }
      const next = { file, guard, number, nonce, bytes, end: last.at };
      this.#segment = next;
      this.#last = { seq: last.seq - 1, bodyCrc: 0 };
      this.#noteWritten(next, last.at, last.encoded);
      this.#firstSegment = number;
    } finally {
      this.#busy = false;
    }
  }

  /**
   * Deletes the segments that are no longer needed. Frames can be appended concurrently.
   * @throws The first error, after all deletions were attempted. The next call retries the failed
   * ones.
   */
  async removeOldSegments(options?: RemoveOptions): Promise<void> {
    const numbers = this.#undeleted;
    this.#undeleted = [];
    while (this.#oldestFile < this.#firstSegment) numbers.push(this.#oldestFile++);
    let failure: { readonly error: unknown } | undefined;
    for (const number of numbers) {
      try {
        await this.#disk.remove(join(this.#directory, segmentName(number)), options);
      } catch (error) {
        failure ??= { error };
        this.#undeleted.push(number);
      }
    }
    if (failure !== undefined) throw failure.error;
  }

  /**
   * Closes the files and releases the directory. Safe to call twice, but not while `append` is
   * running.
   */
  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    invariant(!this.#busy, "a journal is closed between frames");
    try {
      await this.#spare.drop();
      await this.#segment?.file.close();
    } finally {
      await this.#lock.release();
    }
  }

  /**
   * Begins a segment. Its file is zero-filled and its first frame is made durable before it
   * receives its final name. A segment without a valid frame therefore indicates damage, and never
   * results from a crash. If the name already exists, another process is writing to this directory.
   * @internal
   */
  async beginSegment({
    number,
    firstSegment,
    before,
    kind,
    content,
    wantedBytes = 0,
  }: SegmentStart): Promise<OpenSegment> {
    const nonce = randomBytes(16);
    this.#last = before;
    const encoded = this.#encode(nonce, { kind, firstSegment, content });
    const filled = SECTOR + encoded.bytes.length;
    const room = Math.min(this.segmentBytes, Math.max(SHORT_SEGMENT_BYTES, wantedBytes));
    const bytesMin = Math.max(room, filled);
    if (failpointsArmed()) await failpoint("journal/before-roll");
    const spare = await this.#spare.take(bytesMin);
    const fileBytes = spare?.bytes ?? bytesMin;
    const { storageId } = this;
    const header = encodeSegmentHeader({
      number,
      nonce,
      storageId,
      prevSeq: before.seq,
      prevBodyCrc: before.bodyCrc,
      fileBytes,
    });
    // A spare file is already zero-filled.
    const bytes = new Uint8Array(spare === undefined ? fileBytes : filled);
    bytes.set(header, 0);
    bytes.set(encoded.bytes, SECTOR);
    const { file, path } = spare ?? (await this.#spare.create(number));
    let guard: FileGuard;
    try {
      await file.write(bytes, 0);
      guard = await this.#publish(path, join(this.#directory, segmentName(number)));
    } catch (error) {
      await this.#spare.discard({ file, path });
      throw error;
    }
    const segment = { file, guard, number, nonce, bytes: fileBytes, end: SECTOR };
    this.#segment = segment;
    this.#noteWritten(segment, SECTOR, encoded);
    if (failpointsArmed()) await failpoint("journal/after-roll");
    return segment;
  }

  /** Records that the encoded frame is durable at offset `at` of the segment. */
  #noteWritten(segment: OpenSegment, at: number, { bytes, bodyCrc, opsAt }: EncodedFrame): void {
    this.#newest = { segment: segment.number, opsAt: at + opsAt };
    segment.end = at + bytes.length;
    this.#last = { seq: this.#last.seq + 1, bodyCrc };
  }

  /** Gives a segment its final name, after its first frame is durable. See `beginSegment`. */
  async #publish(unfinished: string, path: string): Promise<FileGuard> {
    try {
      await this.#disk.link(unfinished, path);
    } catch (error) {
      if (!isErrno(error, "EEXIST")) throw error;
      throw new OracleError(
        "TSO_LOCKED",
        `${path} was made by another process that writes to the same directory`,
        { cause: error },
      );
    }
    await this.#disk.remove(unfinished);
    await this.#disk.syncDirectory(this.#directory);
    return FileGuard.create(this.#disk, path, this.#configured);
  }

  #encode(
    nonce: Uint8Array,
    frame: {
      readonly kind: Frame["kind"];
      readonly firstSegment: number;
      readonly content: FrameContent;
    },
  ) {
    const { seq, bodyCrc } = this.#last;
    const { kind, firstSegment, content } = frame;
    return encodeFrame(
      { kind, seq: seq + 1, syncedThrough: seq, firstSegment, ...content },
      { nonce, prevBodyCrc: bodyCrc },
    );
  }

  #poison(error: unknown): OracleError {
    this.#failure = storageError(this.#directory, error);
    return this.#failure;
  }
}
