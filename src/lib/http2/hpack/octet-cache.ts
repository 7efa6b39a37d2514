/**
 * Maximum key length in octets. Clients repeat a few short blocks and strings, rarely long ones.
 */
const MAX_KEY = 1024;
/** Maximum total length of all keys, in octets. */
const MAX_OCTETS = 16 * 1024;
/** One slot for each value of the high octet of a hash. */
const SLOTS = 256;

interface Entry<T> {
  /** The key, as `pack` packs it. */
  readonly words: Int32Array;
  readonly value: T;
}

/**
 * Caches decoded header blocks or strings. The key is the octets from which a value was decoded.
 * The hash of the key selects a slot, and a new entry replaces the old one there.
 */
export class OctetCache<T> {
  /**
   * For each slot, the hash of the key that was added last. A key is cached only when it is added
   * twice in a row, because copying a key that comes only once is wasted work.
   */
  readonly #lastHash = new Int32Array(SLOTS);
  readonly #entries: (Entry<T> | undefined)[] = new Array(SLOTS).fill(undefined);
  #octets = 0;

  find(bytes: Uint8Array, from: number, to: number): Entry<T> | undefined {
    if (this.#octets === 0 || to - from > MAX_KEY) return undefined;
    const entry = this.#entries[pack(bytes, from, to) >>> 24];
    return entry !== undefined && isPacked(entry.words, to - from) ? entry : undefined;
  }

  /** Caches `value` for `bytes[from, to)`, when the same key is added for the second time. */
  add(bytes: Uint8Array, from: number, to: number, value: T): void {
    const length = to - from;
    if (length > MAX_KEY) return;
    const hash = pack(bytes, from, to);
    const slot = hash >>> 24;
    if (this.#lastHash[slot] !== hash) {
      this.#lastHash[slot] = hash;
      return;
    }
    const words = packed.slice(0, wordsOf(length));
    if (this.#octets + words.byteLength > MAX_OCTETS) this.clear();
    this.#octets += words.byteLength - (this.#entries[slot]?.words.byteLength ?? 0);
    this.#entries[slot] = { words, value };
  }

  clear(): void {
    if (this.#octets === 0) return;
    this.#entries.fill(undefined);
    this.#octets = 0;
  }
}

/**
 * The key that was packed last, four octets in each number: comparing four at a time takes half as
 * long as one by one.
 */
const packed = new Int32Array(wordsOf(MAX_KEY));

/**
 * Returns the number of words for a key of `length` octets. The last word holds the remaining 0 to
 * 3 octets and their count.
 */
function wordsOf(length: number): number {
  return (length >> 2) + 1;
}

/** Packs a key into `packed`, and returns its hash. */
function pack(bytes: Uint8Array, from: number, to: number): number {
  let hash = 0;
  let at = from;
  let count = 0;
  for (; at + 4 <= to; at += 4) {
    const word =
      (bytes[at] ?? 0) |
      ((bytes[at + 1] ?? 0) << 8) |
      ((bytes[at + 2] ?? 0) << 16) |
      ((bytes[at + 3] ?? 0) << 24);
    packed[count++] = word;
    hash = mix(hash, word);
  }
  let rest = to - at;
  for (; at < to; at++) rest = (rest << 8) | (bytes[at] ?? 0);
  packed[count] = rest;
  return mix(hash, rest);
}

/** Mixes a word into the hash, so that the high bits depend on all octets. */
function mix(hash: number, word: number): number {
  return Math.imul(hash ^ word ^ (hash >>> 15), 0x9e37_79b1);
}

/** Whether `words` are the key in `packed`, which has `length` octets. */
function isPacked(words: Int32Array, length: number): boolean {
  if (words.length !== wordsOf(length)) return false;
  for (let at = 0; at < words.length; at++) if (words[at] !== packed[at]) return false;
  return true;
}
