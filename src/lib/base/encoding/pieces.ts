/**
 * A byte sequence stored as a list of buffers, for vectored writes. Long values are passed by
 * reference instead of being copied into the surrounding bytes.
 */

/** The buffers must not be modified afterwards. */
export type Pieces = readonly Uint8Array[];

/**
 * Values of at least this length get a separate buffer, because copying them would cost more than
 * an additional buffer in the socket write.
 */
export const LONG_BYTES = 4_096;
const SLAB_BYTES = 65_536;

export function lengthOf(pieces: Pieces): number {
  let length = 0;
  for (const piece of pieces) length += piece.length;
  return length;
}

export function joined(pieces: Pieces): Uint8Array {
  const [first] = pieces;
  if (pieces.length === 1 && first !== undefined) return first;
  const bytes = new Uint8Array(lengthOf(pieces));
  let at = 0;
  for (const piece of pieces) {
    bytes.set(piece, at);
    at += piece.length;
  }
  return bytes;
}

/** Returns the bytes in `[from, to)`, or up to the end if there are fewer. */
export function sliceOf(pieces: Pieces, from: number, to: number): Pieces {
  const [first] = pieces;
  if (pieces.length === 1 && first !== undefined) return [first.subarray(from, to)];
  const slice: Uint8Array[] = [];
  let at = 0;
  for (const piece of pieces) {
    const part = piece.subarray(Math.max(0, from - at), Math.max(0, to - at));
    if (part.length > 0) slice.push(part);
    at += piece.length;
  }
  return slice;
}

/** Shared by all writers. Bytes are never overwritten. */
let slab = new Uint8Array(SLAB_BYTES);
let slabAt = 0;

/** Builds a list of buffers. Only one writer may be active at a time, until it calls `take`. */
export class PiecesWriter {
  #pieces: Uint8Array[] = [];
  #from = slabAt;

  uint8(value: number): void {
    if (slabAt === slab.length) this.#newSlab(1);
    slab[slabAt++] = value;
  }

  /** Big-endian. */
  uint16(value: number): void {
    this.uint8(value >>> 8);
    this.uint8(value);
  }

  /** Big-endian. */
  uint32(value: number): void {
    this.uint16(value >>> 16);
    this.uint16(value);
  }

  /** Writes a protobuf varint below 2^32. */
  varint(value: number): void {
    let rest = value;
    for (; rest > 0x7f; rest = Math.floor(rest / 128)) this.uint8((rest & 0x7f) | 0x80);
    this.uint8(rest);
  }

  /** `bytes` must not be modified afterwards. */
  bytes(bytes: Uint8Array): void {
    if (bytes.length >= LONG_BYTES) {
      this.#endPiece();
      this.#pieces.push(bytes);
      return;
    }
    if (slab.length - slabAt < bytes.length) this.#newSlab(bytes.length);
    slab.set(bytes, slabAt);
    slabAt += bytes.length;
  }

  pieces(pieces: Pieces): void {
    for (const piece of pieces) this.bytes(piece);
  }

  take(): Pieces {
    this.#endPiece();
    return this.#pieces;
  }

  #endPiece(): void {
    if (slabAt > this.#from) this.#pieces.push(slab.subarray(this.#from, slabAt));
    this.#from = slabAt;
  }

  #newSlab(length: number): void {
    this.#endPiece();
    slab = new Uint8Array(Math.max(SLAB_BYTES, length));
    slabAt = 0;
    this.#from = 0;
  }
}
