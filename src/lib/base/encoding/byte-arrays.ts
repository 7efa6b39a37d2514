/** Helpers for encoders and decoders that work directly on byte arrays. */

/** Returns a copy with a capacity of twice `end`. */
export function enlarged(bytes: Uint8Array<ArrayBuffer>, end: number): Uint8Array<ArrayBuffer> {
  const larger = new Uint8Array(2 * end);
  larger.set(bytes);
  return larger;
}

/** Writes an ASCII string and returns its end offset, or -1 if the string is not ASCII. */
export function putAscii(bytes: Uint8Array, at: number, text: string): number {
  const { length } = text;
  for (let index = 0; index < length; index++) {
    const unit = text.charCodeAt(index);
    if (unit >= 0x80) return -1;
    bytes[at + index] = unit;
  }
  return at + length;
}

export function viewOf({ buffer, byteOffset, byteLength }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, byteLength);
}
