import { decodeLatin1 } from "../../base/encoding/bytes.ts";
import { HpackError } from "./hpack-error.ts";
import { decodeHuffman } from "./huffman.ts";
import type { OctetCache } from "./octet-cache.ts";

/**
 * The maximum number of octets in an integer after its first. They hold 28 bits, which is more than
 * any valid length or index needs. A longer integer is an error (RFC 7541, 5.1).
 */
const MAX_CONTINUATION = 4;

/** Reads the integers and strings of one header block (RFC 7541, 5). */
export class BlockReader {
  readonly #bytes: Uint8Array;
  readonly #to: number;
  #at: number;

  constructor(bytes: Uint8Array, from: number, to: number) {
    this.#bytes = bytes;
    this.#at = from;
    this.#to = to;
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#to;
  }

  /** @throws HpackError at the end of the block */
  octet(): number {
    if (this.#at >= this.#to) throw new HpackError("a header block ends within a field");
    return this.#bytes[this.#at++] ?? 0;
  }

  /**
   * Reads the rest of an integer. `first` is its first octet, and `mask` the bits of it that belong
   * to the integer.
   * @throws HpackError
   */
  integer(first: number, mask: number): number {
    let value = first & mask;
    if (value < mask) return value;
    for (let shift = 0; shift < 7 * MAX_CONTINUATION; shift += 7) {
      const octet = this.octet();
      value += (octet & 0x7f) << shift;
      if (octet < 0x80) return value;
    }
    throw new HpackError(
      `an integer of a header block has more than ${MAX_CONTINUATION} octets after its first`,
    );
  }

  /**
   * Reads a string, plain or Huffman-coded, as one character per octet. `known` caches strings.
   * @throws HpackError
   */
  text(known?: OctetCache<string>): string {
    const start = this.#at;
    const first = this.octet();
    const length = this.integer(first, 0x7f);
    const from = this.#at;
    const left = this.#to - from;
    if (length > left) {
      throw new HpackError(`a string of ${length} octets in a header block that has ${left} left`);
    }
    const to = from + length;
    this.#at = to;

    const cached = known?.find(this.#bytes, start, to);
    if (cached !== undefined) return cached.value;
    const text =
      first < 0x80
        ? decodeLatin1(this.#bytes.subarray(from, to))
        : decodeHuffman(this.#bytes, from, to);
    known?.add(this.#bytes, start, to, text);
    return text;
  }
}
