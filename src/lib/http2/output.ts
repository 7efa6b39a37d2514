import { LONG_BYTES } from "../base/encoding/pieces.ts";
import { FRAME_HEAD_BYTES, FrameType } from "./codes.ts";

const CHUNK_BYTES = 65_536;
/** Minimum size of a chunk's remainder that is kept for reuse, in bytes. */
const REST_MIN = 4_096;
/** Maximum number of remainders that are kept for reuse. */
const RESTS_MAX = 64;

const EMPTY = new Uint8Array(0);
/** Up to this many bytes a loop is faster than `Uint8Array.set`. */
const LOOP_MAX = 64;

/** The unused end of a chunk whose beginning was returned by `take`. */
interface Rest {
  readonly bytes: Uint8Array;
  readonly from: number;
}

/** The pool of remainders. All connections share it, so that an idle one holds no memory. */
const rests: Rest[] = [];

/**
 * Buffers what a connection writes. Bytes that `take` has returned are never overwritten, since the
 * socket may still be reading them.
 */
export class Output {
  #bytes: Uint8Array = EMPTY;
  #from = 0;
  #at = 0;
  #full: Uint8Array[] = [];

  get isEmpty(): boolean {
    return this.#at === this.#from && this.#full.length === 0;
  }

  /** Returns the bytes written since the last call, in order, usually as one chunk. */
  take(): readonly Uint8Array[] {
    const taken = this.#full;
    if (this.#at > this.#from) taken.push(this.#bytes.subarray(this.#from, this.#at));
    this.#full = [];
    if (this.#bytes.length - this.#at >= REST_MIN && rests.length < RESTS_MAX) {
      rests.push({ bytes: this.#bytes, from: this.#at });
    }
    this.#bytes = EMPTY;
    this.#from = 0;
    this.#at = 0;
    return taken;
  }

  /** Writes the header of a frame. Its payload of `length` bytes must be written next. */
  frame(length: number, type: number, flags: number, stream: number): void {
    this.#makeRoom(FRAME_HEAD_BYTES + length);
    this.#frameHead(length, type, flags, stream);
  }

  #frameHead(length: number, type: number, flags: number, stream: number): void {
    const bytes = this.#bytes;
    const at = this.#at;
    bytes[at] = length >>> 16;
    bytes[at + 1] = length >>> 8;
    bytes[at + 2] = length;
    bytes[at + 3] = type;
    bytes[at + 4] = flags;
    bytes[at + 5] = stream >>> 24;
    bytes[at + 6] = stream >>> 16;
    bytes[at + 7] = stream >>> 8;
    bytes[at + 8] = stream;
    this.#at = at + FRAME_HEAD_BYTES;
  }

  uint8(value: number): void {
    this.#bytes[this.#at++] = value;
  }

  uint16(value: number): void {
    this.uint8(value >>> 8);
    this.uint8(value);
  }

  uint32(value: number): void {
    this.uint16(value >>> 16);
    this.uint16(value);
  }

  /** Copies `bytes[from, to)`. */
  copy(bytes: Uint8Array, from = 0, to = bytes.length): void {
    if (to - from > LOOP_MAX) {
      this.#bytes.set(
        from === 0 && to === bytes.length ? bytes : bytes.subarray(from, to),
        this.#at,
      );
      this.#at += to - from;
      return;
    }
    const target = this.#bytes;
    let at = this.#at;
    for (let i = from; i < to; i++) target[at++] = bytes[i] ?? 0;
    this.#at = at;
  }

  /** Writes the header of a DATA frame. `add` its payload of `length` bytes next. */
  dataFrame(length: number, flags: number, stream: number): void {
    this.#makeRoom(FRAME_HEAD_BYTES);
    this.#frameHead(length, FrameType.DATA, flags, stream);
  }

  /** Writes `bytes[from, to)`, which must not be modified afterwards. */
  add(bytes: Uint8Array, from: number, to: number): void {
    if (to - from < LONG_BYTES) {
      this.#makeRoom(to - from);
      return this.copy(bytes, from, to);
    }
    if (this.#at > this.#from) this.#full.push(this.#bytes.subarray(this.#from, this.#at));
    this.#from = this.#at;
    this.#full.push(bytes.subarray(from, to));
  }

  /** Writes bytes that belong to no frame. */
  raw(bytes: Uint8Array): void {
    this.#makeRoom(bytes.length);
    this.copy(bytes);
  }

  #makeRoom(length: number): void {
    if (this.#bytes.length - this.#at >= length) return;
    if (this.#at > this.#from) this.#full.push(this.#bytes.subarray(this.#from, this.#at));
    const rest = this.#bytes === EMPTY ? rests.pop() : undefined;
    if (rest !== undefined && rest.bytes.length - rest.from >= length) {
      this.#bytes = rest.bytes;
      this.#from = rest.from;
    } else {
      this.#bytes = new Uint8Array(Math.max(CHUNK_BYTES, length));
      this.#from = 0;
    }
    this.#at = this.#from;
  }
}
