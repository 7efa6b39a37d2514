/**
 * Encodes dates and byte arrays. msgpackr would look up both in its process-wide extensions, which
 * a program can replace.
 */

/** An encoded value, which msgpackr only copies. */
export class Verbatim {
  readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }
}
// An extension for `Object` would otherwise match this class too.
Object.setPrototypeOf(Verbatim.prototype, null);

/**
 * Writes msgpack's timestamp of 32, 64 or 96 bits. Dates from 2106 to 2514 would fit into 64 bits,
 * but that would change their hashes, and our decoder rejects it.
 */
export function encodeDate(unixMs: number): Verbatim {
  const seconds = Math.floor(unixMs / 1_000);
  const nanoseconds = (unixMs - seconds * 1_000) * 1e6;
  if (seconds < 0 || seconds >= 2 ** 32) {
    const bytes = allocate([0xc7, 12, 0xff], 12);
    bytes.writeUInt32BE(nanoseconds, 3);
    bytes.writeBigInt64BE(BigInt(seconds), 7);
    return new Verbatim(bytes);
  }
  if (nanoseconds === 0) {
    const bytes = allocate([0xd6, 0xff], 4);
    bytes.writeUInt32BE(seconds, 2);
    return new Verbatim(bytes);
  }
  const bytes = allocate([0xd7, 0xff], 8);
  bytes.writeUInt32BE(nanoseconds * 4, 2); // The two lowest bits belong to the seconds.
  bytes.writeUInt32BE(seconds, 6);
  return new Verbatim(bytes);
}

/** Writes the shortest of msgpack's `bin` formats. */
export function encodeByteArray(content: Uint8Array): Verbatim {
  const { marker, width } = chooseBinFormat(content.length);
  const bytes = allocate([marker], width + content.length);
  bytes.writeUIntBE(content.length, 1, width);
  bytes.set(content, 1 + width);
  return new Verbatim(bytes);
}

/** `width` is the size of the length field, in bytes. */
function chooseBinFormat(length: number): { readonly marker: number; readonly width: number } {
  if (length < 2 ** 8) return { marker: 0xc4, width: 1 };
  if (length < 2 ** 16) return { marker: 0xc5, width: 2 };
  return { marker: 0xc6, width: 4 };
}

/** The caller must write all `length` bytes after the prefix. */
function allocate(prefix: readonly number[], length: number): Buffer {
  const bytes = Buffer.allocUnsafe(prefix.length + length);
  bytes.set(prefix);
  return bytes;
}
