/** For tables in memory: 32 bits, with a sign. */

/** The bits of four octets that ASCII does not use. */
const NOT_ASCII = 0x8080_8080 | 0;

/** Every character counts: texts often differ in a few only. */
export function hashOfText(text: string): number {
  const { length } = text;
  let hash = length;
  let at = 0;
  for (; at + 4 <= length; at += 4) {
    const even = text.charCodeAt(at) | (text.charCodeAt(at + 2) << 16);
    const odd = text.charCodeAt(at + 1) | (text.charCodeAt(at + 3) << 16);
    const fitsOctets = ((even | odd) & 0xff00_ff00) === 0;
    hash = fitsOctets ? withWord(hash, even | (odd << 8)) : withWord(withWord(hash, even), odd);
  }
  for (; at < length; at++) hash = withWord(hash, text.charCodeAt(at));
  return mixed(hash);
}

/** That of the text, `undefined` where it is not ASCII. */
export function hashOfAscii(octets: DataView, from: number, end: number): number | undefined {
  let hash = end - from;
  let all = 0;
  let at = from;
  for (; at + 4 <= end; at += 4) {
    const word = octets.getInt32(at, true);
    all |= word;
    hash = withWord(hash, word);
  }
  for (; at < end; at++) {
    const octet = octets.getUint8(at);
    all |= octet;
    hash = withWord(hash, octet);
  }
  return (all & NOT_ASCII) === 0 ? mixed(hash) : undefined;
}

export function hashOfNumber(number: number): number {
  return mixed(number ^ (number / 2 ** 32));
}

/** The word is mixed by itself first, so that a difference in the next one does not undo it. */
function withWord(hash: number, word: number): number {
  return Math.imul(((hash << 13) | (hash >>> 19)) ^ mixed(word), 0x9e3779b1);
}

/** Spreads what the bits say over all of them. */
function mixed(bits: number): number {
  const hash = Math.imul(bits ^ (bits >>> 16), 0x85ebca6b);
  return hash ^ (hash >>> 13);
}
