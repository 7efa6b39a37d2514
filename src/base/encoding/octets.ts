/** For what is encoded and decoded by hand. */

/** Of a varint that is a safe integer whatever its octets are. */
const VARINT_OCTETS_MAX = 7;

/** A copy with room until `end`, and as much again. */
export function enlarged(octets: Uint8Array<ArrayBuffer>, end: number): Uint8Array<ArrayBuffer> {
  const larger = new Uint8Array(2 * end);
  larger.set(octets);
  return larger;
}

/** Returns where the text ends; -1 where it is not ASCII. */
export function putAscii(octets: Uint8Array, at: number, text: string): number {
  const { length } = text;
  for (let index = 0; index < length; index++) {
    const unit = text.charCodeAt(index);
    if (unit >= 0x80) return -1;
    octets[at + index] = unit;
  }
  return at + length;
}

/** As protobuf does. `number` must be a safe integer. Returns where it ends. */
export function putVarint(octets: Uint8Array, at: number, number: number): number {
  let end = at;
  let rest = number;
  // four octets at a time, until the rest has 32 bits: a division takes longer than all else
  while (rest > 0x7fff_ffff) {
    const upper = Math.floor(rest / 2 ** 28);
    const lower = (rest - upper * 2 ** 28) | 0;
    for (let bit = 0; bit < 28; bit += 7) octets[end++] = (lower >> bit) | 0x80;
    rest = upper;
  }
  let last = rest | 0;
  for (; last >= 0x80; last >>= 7) octets[end++] = last | 0x80;
  octets[end++] = last;
  return end;
}

/** The varint in exactly these octets; -1 where they are none, or a large one. */
export function varintAt(octets: Uint8Array, from: number, length: number): number {
  if (length < 1 || length > VARINT_OCTETS_MAX) return -1;
  const last = from + length - 1;
  let number = octets[last] ?? 0x80;
  if (number >= 0x80) return -1;
  for (let at = last - 1; at >= from; at--) {
    const octet = octets[at] ?? 0;
    if (octet < 0x80) return -1;
    number = number * 0x80 + (octet - 0x80);
  }
  return number;
}

export function viewOf({ buffer, byteOffset, byteLength }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, byteLength);
}

/** Whether the octets at `from`, four or more, are at `at` again. */
export function isRepeated(view: DataView, from: number, length: number, at: number): boolean {
  const last = length - 4;
  for (let index = 0; index < last; index += 4)
    if (view.getInt32(at + index, true) !== view.getInt32(from + index, true)) return false;
  return view.getInt32(at + last, true) === view.getInt32(from + last, true);
}

export function hasAt(octets: Uint8Array, at: number, others: Uint8Array): boolean {
  for (let index = 0; index < others.length; index++)
    if (octets[at + index] !== others[index]) return false;
  return true;
}
