/** Signed 32-bit hash functions for in-memory tables. */

/** Hashes every character, because keys often differ in only a few. */
export function hashString(text: string): number {
  const { length } = text;
  let hash = length;
  if (length < 4) {
    for (let at = 0; at < length; at++) hash = withWord(hash, text.charCodeAt(at));
  } else {
    for (let at = 0; at < length - 4; at += 4) hash = withFour(hash, text, at);
    hash = withFour(hash, text, length - 4);
  }
  return mixed(hash);
}

export function hashNumber(number: number): number {
  return mixed(number ^ (number / 2 ** 32));
}

/** Packs four characters into one word if each fits in a byte. */
function withFour(hash: number, text: string, at: number): number {
  const even = text.charCodeAt(at) | (text.charCodeAt(at + 2) << 16);
  const odd = text.charCodeAt(at + 1) | (text.charCodeAt(at + 3) << 16);
  const fitsBytes = ((even | odd) & 0xff00_ff00) === 0;
  return fitsBytes ? withWord(hash, even | (odd << 8)) : withWord(withWord(hash, even), odd);
}

/**
 * With only one multiplication, a difference in the next word would often cancel one in this word.
 */
function withWord(hash: number, word: number): number {
  const product = Math.imul(hash ^ word, 0x9e3779b1);
  return Math.imul(product ^ (product >>> 15), 0x85ebca6b);
}

/** Spreads the influence of each input bit across the result. */
function mixed(bits: number): number {
  const hash = Math.imul(bits ^ (bits >>> 16), 0x85ebca6b);
  return hash ^ (hash >>> 13);
}
