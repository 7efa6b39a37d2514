/** For tables in memory: 32 bits, with a sign. */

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
