/** Texts that stay in the octets in which they came. */
import { decodeUtf8Strict } from "./bytes.ts";

/** The bits of four octets that ASCII does not use. */
export const NOT_ASCII = 0x8080_8080 | 0;

/**
 * Whether a strict decoder takes them: no surrogates, and each character in its shortest form. The
 * function of Node would need an array for each text, and the rules import nothing from Node.
 */
export function isUtf8(octets: DataView, from: number, end: number): boolean {
  for (let at = endOfAscii(octets, from, end); at < end; ) {
    const length = lengthOfCharacter(octets, at, end);
    if (length === 0) return false;
    at = endOfAscii(octets, at + length, end);
  }
  return true;
}

function endOfAscii(octets: DataView, from: number, end: number): number {
  let at = from;
  while (at + 4 <= end && (octets.getInt32(at, true) & NOT_ASCII) === 0) at += 4;
  while (at < end && octets.getUint8(at) < 0x80) at += 1;
  return at;
}

/** Of one beyond ASCII; 0 where there is none. */
function lengthOfCharacter(octets: DataView, at: number, end: number): number {
  const first = octets.getUint8(at);
  const length = Math.clz32(~first << 24); // its leading ones
  if (length < 2 || length > 4 || at + length > end) return 0;
  let point = first & (0x7f >> length);
  for (let next = at + 1; next < at + length; next++) {
    const octet = octets.getUint8(next);
    if (octet >> 6 !== 0b10) return 0;
    point = (point << 6) | (octet & 0x3f);
  }
  const shortest = point < 0x80 ? 1 : point < 0x800 ? 2 : point < 0x1_0000 ? 3 : 4;
  const isCharacter = point <= 0x10_ffff && (point < 0xd800 || point > 0xdfff);
  return isCharacter && length === shortest ? length : 0;
}

/** For short texts that are known to be UTF-8. ASCII is read faster than a decoder is called. */
export function textOfUtf8(octets: Uint8Array): string {
  for (let at = 0; at < octets.length; at++)
    if ((octets[at] as number) >= 0x80) return decodeUtf8Strict(octets) ?? "";
  return String.fromCharCode.apply(undefined, octets as unknown as number[]);
}

/**
 * Copies a part of a text to a place that does not overlap it. Returns where it ends there. Octets
 * that are no UTF-8 may change, but never to UTF-8.
 */
export function copyUtf8(
  source: DataView,
  from: number,
  length: number,
  target: DataView,
  to: number,
): number {
  const last = length - 8;
  if (last < 0) {
    for (let at = 0; at < length; at++) target.setUint8(to + at, source.getUint8(from + at));
    return to + length;
  }
  // Eight at a time. Only the bits of a NaN could change on the way, and each NaN ends in an octet
  // from 0xf0 on that 0x7f or 0xff follows, as no UTF-8 does.
  for (let at = 0; at < last; at += 8)
    target.setFloat64(to + at, source.getFloat64(from + at, true), true);
  target.setFloat64(to + last, source.getFloat64(from + last, true), true);
  return to + length;
}
