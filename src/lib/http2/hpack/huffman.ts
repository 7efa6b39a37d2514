import { decodeLatin1 } from "../../base/encoding/bytes.ts";
import { HpackError } from "./hpack-error.ts";

/**
 * The length in bits of each code in RFC 7541, appendix B, for the octets 0 to 255 and the end of
 * string. Each is written as one digit in base 36.
 */
export const CODE_LENGTHS: readonly number[] = Array.from(
  "dnsssssssoussussssssssusssssssss6aacd68baa8b8666555666666678f6ca" +
    "d67777777777777777777777878djde6f56565666577666567655677777fbeds" +
    "kmkkmmmnmnnnnnonoomnonnnnlmnmnnomlkmmnnlnmmolmnnllmlnmnnkmmmnmmn" +
    "qqkjmnmpqqqrrqopjlqrrqrollqqsrrrkoklmllnmmppooqnqrqqrrrrrsrrrrrqu",
  (digit) => Number.parseInt(digit, 36),
);
const END_OF_STRING = 256;

/**
 * A step encodes the effect of four bits of input in a state. Its bits 0 to 7 are the next state.
 * If the input completes an octet, the bit `COMPLETE` is set, and bits 8 to 15 are that octet.
 */
const COMPLETE = 0x1_0000;
/** The step for input that contains the end-of-string code, which is an error (RFC 7541, 5.2). */
const FORBIDDEN = -1;
/**
 * For each state, the steps for the 16 values of four bits. A state is an inner node of the code
 * tree: the bits since the last complete octet lead to it.
 */
const STEPS = tabulate(codeTree());
/**
 * Each state n below this value is reached by n 1-bits. A string may end in such a state, because
 * up to seven 1-bits are padding (RFC 7541, 5.2).
 */
const PADDING_STATES = 8;

/** Decoded octets that are not in the string yet. */
const text = new Uint8Array(256);

/**
 * Decodes a Huffman-coded string to one character per octet.
 * @throws HpackError
 */
export function decodeHuffman(bytes: Uint8Array, from: number, to: number): string {
  let decoded = "";
  let length = 0;
  let state = 0;
  for (let at = from; at < to; at++) {
    const octet = bytes[at] ?? 0;
    const first = STEPS[(state << 4) | (octet >> 4)] ?? FORBIDDEN;
    if (first >= COMPLETE) text[length++] = first >> 8;
    const second = STEPS[((first & 0xff) << 4) | (octet & 0xf)] ?? FORBIDDEN;
    if (second >= COMPLETE) text[length++] = second >> 8;
    if (first === FORBIDDEN || second === FORBIDDEN) {
      throw new HpackError("a Huffman-coded string contains the end-of-string code");
    }
    state = second & 0xff;
    if (length > text.length - 2) {
      decoded += decodeLatin1(text.subarray(0, length));
      length = 0;
    }
  }
  if (state >= PADDING_STATES) {
    throw new HpackError("a Huffman-coded string has padding other than up to 7 bits of 1");
  }
  return decoded + decodeLatin1(text.subarray(0, length));
}

/** Two elements per inner node, for the bits 0 and 1: the next inner node, or `~symbol`. */
function codeTree(): Int32Array {
  // The code is canonical: codes of the same length are consecutive, in the order of their symbols.
  // This loop goes backwards from the end of string, whose code is 30 bits of 1. So node n, for n
  // below 30, is the one that n bits of 1 lead to.
  const symbols = CODE_LENGTHS.map((length, symbol) => ({ length, symbol })).sort(
    (a, b) => b.length - a.length || b.symbol - a.symbol,
  );
  const tree = new Int32Array(2 * END_OF_STRING);
  let nodes = 1;
  let code = 2 ** 30;
  let codeLength = 30;
  for (const { length, symbol } of symbols) {
    code = (code >> (codeLength - length)) - 1;
    codeLength = length;
    let node = 0;
    for (let bit = length - 1; bit > 0; bit--) {
      const child = 2 * node + ((code >> bit) & 1);
      if (tree[child] === 0) tree[child] = nodes++;
      node = tree[child] ?? 0;
    }
    tree[2 * node + (code & 1)] = ~symbol;
  }
  return tree;
}

/** The steps of all states: see `STEPS`. */
function tabulate(tree: Int32Array): Int32Array {
  return Int32Array.from({ length: 16 * END_OF_STRING }, (_, index) => {
    let node = index >> 4;
    let completed = 0;
    for (let bit = 3; bit >= 0; bit--) {
      const next = tree[2 * node + ((index >> bit) & 1)] ?? 0;
      if (next === ~END_OF_STRING) return FORBIDDEN;
      node = Math.max(next, 0);
      if (next < 0) completed = COMPLETE | (~next << 8);
    }
    return completed | node;
  });
}
