/**
 * The snapshot format: `magic "TSSNAP" | version u16`, then `length u32 | crc32 u32 | bytes` for
 * each chunk of the state machine, then `0xffffffff u32 | count u32`. Numbers are little-endian. A
 * restore passes the same chunks to the state machine, one at a time.
 */
import { crc32 } from "node:zlib";
import { OracleError } from "../base/errors.ts";

/** The maximum length of a state machine's chunk. Each chunk is held entirely in memory. */
export const CHUNK_BYTES_MAX = 16 * 1024 * 1024;

const VERSION = 1;
const HEAD = Uint8Array.of(...[..."TSSNAP"].map((letter) => letter.charCodeAt(0)), VERSION, 0);
const CHUNK_HEAD = 8;
const END = 0xffff_ffff;

export function snapshotHead(): Uint8Array {
  return HEAD;
}

/**
 * The header of a chunk.
 * @throws OracleError TSO_INVALID_ARGUMENT if the chunk is too long
 */
export function chunkHead(chunk: Uint8Array): Uint8Array {
  if (chunk.length > CHUNK_BYTES_MAX) {
    throw new OracleError(
      "TSO_INVALID_ARGUMENT",
      `a chunk of the state machine's snapshot has ${chunk.length} bytes, but the limit is ${CHUNK_BYTES_MAX}`,
    );
  }
  return words(chunk.length, crc32(chunk));
}

export function snapshotEnd(chunks: number): Uint8Array {
  return words(END, chunks);
}

/** Encodes a snapshot with these chunks. @throws OracleError, see `chunkHead`. */
export async function* encodeSnapshot(
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  let count = 0;
  yield snapshotHead();
  for await (const chunk of chunks) {
    yield chunkHead(chunk);
    yield chunk;
    count += 1;
  }
  yield snapshotEnd(count);
}

function words(first: number, second: number): Uint8Array {
  const bytes = new Uint8Array(CHUNK_HEAD);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, first, true);
  view.setUint32(4, second, true);
  return bytes;
}

/** Incrementally decodes a snapshot that arrives in buffers of any size. */
export class SnapshotReader {
  /** The bytes that have not been decoded yet. This is a view of `#held`, which is reused. */
  #rest = new Uint8Array(0);
  #held = new Uint8Array(0);
  #begun = false;
  #chunks = 0;
  #ended = false;

  get chunks(): number {
    return this.#chunks;
  }

  /**
   * Consumes the next bytes of the snapshot, and yields the chunks that are now complete. Each
   * chunk is a separate copy.
   * @throws OracleError TSO_WRONG_FORMAT
   */
  *push(input: Uint8Array): Generator<Uint8Array> {
    this.#hold(input);
    if (!this.#begun && !this.#takeHead()) return;
    for (let chunk = this.#take(); chunk !== undefined; chunk = this.#take()) yield chunk;
  }

  /**
   * Must be called after the last `push`.
   * @throws OracleError TSO_WRONG_FORMAT if the snapshot is incomplete.
   */
  end(): void {
    if (!this.#ended) throw wrong(`it is truncated after ${this.#chunks} chunks`);
  }

  #hold(input: Uint8Array): void {
    const length = this.#rest.length + input.length;
    const held = length <= this.#held.length ? this.#held : new Uint8Array(2 * length);
    held.set(this.#rest); // the two may overlap
    held.set(input, this.#rest.length);
    this.#held = held;
    this.#rest = held.subarray(0, length);
  }

  #takeHead(): boolean {
    if (this.#rest.length < HEAD.length) return false;
    if (this.#rest[0] === 0x1f && this.#rest[1] === 0x8b) {
      throw wrong("it is compressed with gzip. Decompress it first, with gunzip");
    }
    if (Buffer.compare(this.#rest.subarray(0, 6), HEAD.subarray(0, 6)) !== 0) {
      throw wrong("it does not start with the snapshot magic");
    }
    const version = (this.#rest[6] ?? 0) + 256 * (this.#rest[7] ?? 0);
    if (version !== VERSION) {
      throw wrong(`it has format ${version}, but this release reads only format ${VERSION}`);
    }
    this.#rest = this.#rest.subarray(HEAD.length);
    this.#begun = true;
    return true;
  }

  #take(): Uint8Array | undefined {
    if (this.#ended) {
      if (this.#rest.length > 0) throw wrong("there are bytes after its end");
      return undefined;
    }
    if (this.#rest.length < CHUNK_HEAD) return undefined;
    const view = new DataView(this.#rest.buffer, this.#rest.byteOffset);
    const length = view.getUint32(0, true);
    const crc = view.getUint32(4, true);
    if (length === END) {
      if (crc !== this.#chunks) {
        throw wrong(`it should have ${crc} chunks, but has ${this.#chunks}`);
      }
      this.#ended = true;
      this.#rest = this.#rest.subarray(CHUNK_HEAD);
      return this.#take();
    }
    if (length > CHUNK_BYTES_MAX) {
      throw wrong(
        `chunk ${this.#chunks} declares ${length} bytes, but the limit is ${CHUNK_BYTES_MAX}`,
      );
    }
    if (this.#rest.length < CHUNK_HEAD + length) return undefined;
    const chunk = new Uint8Array(this.#rest.subarray(CHUNK_HEAD, CHUNK_HEAD + length));
    if (crc32(chunk) !== crc) throw wrong(`the checksum of chunk ${this.#chunks} does not match`);
    this.#chunks += 1;
    this.#rest = this.#rest.subarray(CHUNK_HEAD + length);
    return chunk;
  }
}

function wrong(why: string): OracleError {
  return new OracleError("TSO_WRONG_FORMAT", `not a snapshot: ${why}`);
}
