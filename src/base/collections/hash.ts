/** For tables in memory: 32 bits, with a sign. */
import { NOT_ASCII } from "../encoding/utf8.ts";

const encoder = new TextEncoder();
/** Longer texts are known by their beginning. */
const encoded = new Uint8Array(1_024);
const encodedView = new DataView(encoded.buffer);

/** Every character counts: texts often differ in a few only. */
export function hashOfText(text: string): number {
  const { length } = text;
  let hash = length;
  if (length < 4) for (let at = 0; at < length; at++) hash = withWord(hash, text.charCodeAt(at));
  else {
    for (let at = 0; at < length - 4; at += 4) hash = withFour(hash, text, at);
    hash = withFour(hash, text, length - 4);
  }
  return mixed(hash);
}

/** For a table that is also asked with the octets of texts: `hashOfOctets` of up to 1,024. */
export function hashOfUtf8(text: string): number {
  return hashOfOctets(encodedView, 0, encoder.encodeInto(text, encoded).written);
}

export function hashOfOctets(octets: DataView, from: number, end: number): number {
  return hashWithout(0, octets, from, end) as number;
}

/** The same; `undefined` where they are not ASCII. It reads them once for both. */
export function hashOfAscii(octets: DataView, from: number, end: number): number | undefined {
  return hashWithout(NOT_ASCII, octets, from, end);
}

/** `undefined` where four of the octets have one of these `bits`. */
function hashWithout(
  bits: number,
  octets: DataView,
  from: number,
  end: number,
): number | undefined {
  let hash = end - from;
  if (end - from < 4) {
    for (let at = from; at < end; at++) {
      if ((octets.getUint8(at) & bits) !== 0) return undefined;
      hash = withWord(hash, octets.getUint8(at));
    }
    return mixed(hash);
  }
  for (let at = from; at < end - 4; at += 4) {
    const word = octets.getInt32(at, true);
    if ((word & bits) !== 0) return undefined;
    hash = withWord(hash, word);
  }
  const last = octets.getInt32(end - 4, true); // it may overlap the one before
  return (last & bits) === 0 ? mixed(withWord(hash, last)) : undefined;
}

export function hashOfNumber(number: number): number {
  return mixed(number ^ (number / 2 ** 32));
}

/** Four characters are one word if they fit into it. */
function withFour(hash: number, text: string, at: number): number {
  const even = text.charCodeAt(at) | (text.charCodeAt(at + 2) << 16);
  const odd = text.charCodeAt(at + 1) | (text.charCodeAt(at + 3) << 16);
  const fitsOctets = ((even | odd) & 0xff00_ff00) === 0;
  return fitsOctets ? withWord(hash, even | (odd << 8)) : withWord(withWord(hash, even), odd);
}

/** With one multiplication only, a difference in the next word would often undo one in this. */
function withWord(hash: number, word: number): number {
  const product = Math.imul(hash ^ word, 0x9e3779b1);
  return Math.imul(product ^ (product >>> 15), 0x85ebca6b);
}

/** Spreads what the bits say over all of them. */
function mixed(bits: number): number {
  const hash = Math.imul(bits ^ (bits >>> 16), 0x85ebca6b);
  return hash ^ (hash >>> 13);
}
