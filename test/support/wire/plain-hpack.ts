/**
 * An unoptimised reference decoder for HPACK (RFC 7541), and generators of header blocks of every
 * form, on which our decoder is compared with it.
 */
import { isDeepStrictEqual } from "node:util";
import * as fc from "fast-check";
import { invariant } from "../../../src/lib/base/invariant.ts";
import { type HeaderList, HpackDecoder, HpackError } from "../../../src/lib/http2/hpack/decoder.ts";
import type { Field } from "../../../src/lib/http2/hpack/field.ts";
import { CODE_LENGTHS } from "../../../src/lib/http2/hpack/huffman.ts";
import { STATIC_TABLE } from "../../../src/lib/http2/hpack/static-table.ts";

/** The canonical Huffman code of each symbol, as a string of binary digits. */
const CODES: readonly string[] = (() => {
  const codes: string[] = [];
  let next = 0n;
  let length = 0;
  for (const [symbol, bits] of [...CODE_LENGTHS.entries()].sort(
    (a, b) => a[1] - b[1] || a[0] - b[0],
  )) {
    next <<= BigInt(bits - length);
    length = bits;
    codes[symbol] = next.toString(2).padStart(bits, "0");
    next += 1n;
  }
  return codes;
})();
const SYMBOLS = new Map(CODES.map((code, symbol) => [code, symbol]));

/**
 * Decodes one connection's blocks with both decoders, up to the first that is refused. Throws if
 * the results differ.
 */
export function checkDecoding(blocks: readonly Uint8Array[], listMax: number): void {
  const decoder = new HpackDecoder({ listMax, interpret: (list) => list });
  const plain = new PlainDecoder();
  for (const [index, block] of blocks.entries()) {
    const list = unlessRefused(() => decoder.decode(block, 0, block.length));
    const expected = unlessRefused(() => plain.decode(block, listMax));
    invariant(isDeepStrictEqual(list, expected), "a block is decoded as the RFC says", {
      index,
      list,
      expected,
    });
    if (list === undefined) return;
    invariant(decoder.tableSize === plain.tableSize, "the table is as the RFC says", {
      index,
      size: decoder.tableSize,
      expected: plain.tableSize,
    });
  }
}

function unlessRefused<T>(decode: () => T): T | undefined {
  try {
    return decode();
  } catch (error) {
    if (error instanceof HpackError) return undefined;
    throw error;
  }
}

class PlainDecoder {
  #table: Field[] = [];
  #limit = 4096;

  get tableSize(): number {
    return sizeOf(this.#table);
  }

  /** @throws HpackError */
  decode(block: Uint8Array, listMax: number): HeaderList {
    const left = [...block];
    const fields: Field[] = [];
    let updates = 0;
    while (left.length > 0) {
      const first = left[0] ?? 0;
      if (first >> 5 === 0b001) {
        this.#limit = takeInteger(left, 5);
        updates += 1;
        if (this.#limit > 4096 || updates > 2 || fields.length > 0) {
          throw new HpackError("size update");
        }
        this.#evict();
      } else if (first >> 7 === 1) {
        fields.push(this.#entry(takeInteger(left, 7)));
      } else {
        const isIndexed = first >> 6 === 0b01;
        const index = takeInteger(left, isIndexed ? 6 : 4);
        const name = index === 0 ? takeText(left) : this.#entry(index)[0];
        const field: Field = [name, takeText(left)];
        fields.push(field);
        if (isIndexed) this.#table.unshift(field);
        this.#evict();
      }
    }
    let count = 0;
    while (count < Math.min(fields.length, 128) && sizeOf(fields.slice(0, count + 1)) <= listMax) {
      count += 1;
    }
    return { fields: fields.slice(0, count), isTooLarge: count < fields.length };
  }

  #entry(index: number): Field {
    const entry = [...STATIC_TABLE, ...this.#table][index - 1];
    if (entry === undefined) throw new HpackError("index");
    return entry;
  }

  #evict(): void {
    while (sizeOf(this.#table) > this.#limit) this.#table.pop();
  }
}

function sizeOf(fields: readonly Field[]): number {
  return fields.reduce((size, [name, value]) => size + name.length + value.length + 32, 0);
}

function take(left: number[]): number {
  const octet = left.shift();
  if (octet === undefined) throw new HpackError("end");
  return octet;
}

function takeInteger(left: number[], bits: number): number {
  const mask = 2 ** bits - 1;
  let value = take(left) & mask;
  if (value < mask) return value;
  for (let place = 0; place < 4; place++) {
    const octet = take(left);
    value += (octet % 128) * 128 ** place;
    if (octet < 128) return value;
  }
  throw new HpackError("integer");
}

function takeText(left: number[]): string {
  const isHuffman = (left[0] ?? 0) >= 128;
  const length = takeInteger(left, 7);
  if (length > left.length) throw new HpackError("length");
  const octets = left.splice(0, length);
  return String.fromCharCode(...(isHuffman ? fromHuffman(octets) : octets));
}

function fromHuffman(octets: readonly number[]): number[] {
  const symbols: number[] = [];
  let code = "";
  for (const bit of octets.map((octet) => octet.toString(2).padStart(8, "0")).join("")) {
    code += bit;
    const symbol = SYMBOLS.get(code);
    if (symbol === undefined) continue;
    if (symbol === 256) throw new HpackError("end of string");
    symbols.push(symbol);
    code = "";
  }
  if (!/^1{0,7}$/.test(code)) throw new HpackError("padding");
  return symbols;
}

export function integerOctets(bits: number, high: number, value: number): number[] {
  const mask = 2 ** bits - 1;
  if (value < mask) return [high | value];
  const octets = [high | mask];
  let rest = value - mask;
  for (; rest >= 128; rest = Math.floor(rest / 128)) octets.push(128 + (rest % 128));
  return [...octets, rest];
}

export function textOctets(text: string, isHuffman: boolean): number[] {
  const plain = Array.from(text, (character) => character.charCodeAt(0));
  if (!isHuffman) return [...integerOctets(7, 0, plain.length), ...plain];
  const bits = plain.map((octet) => CODES[octet]).join("");
  const coded = (bits.padEnd(Math.ceil(bits.length / 8) * 8, "1").match(/.{8}/g) ?? []).map(
    (octet) => Number.parseInt(octet, 2),
  );
  return [...integerOctets(7, 0x80, coded.length), ...coded];
}

/** Strings of arbitrary octets. Some are long enough to evict entries from the dynamic table. */
export const anyText: fc.Arbitrary<string> = fc.oneof(
  fc.string({
    unit: fc.integer({ min: 0, max: 255 }).map((octet) => String.fromCharCode(octet)),
    maxLength: 40,
  }),
  fc.string({ unit: fc.constantFrom(..."abcdefghij-0123456789"), maxLength: 20 }),
  fc.integer({ min: 100, max: 4200 }).map((length) => "x".repeat(length)),
);
const anyString = fc
  .tuple(anyText, fc.boolean())
  .map(([text, isHuffman]) => textOctets(text, isHuffman));
/** An index into the static table, or of one of the newest entries in the dynamic table. */
const anyIndex = fc.oneof(fc.integer({ min: 1, max: 61 }), fc.integer({ min: 62, max: 66 }));
const anyForm = fc.constantFrom([6, 0x40], [6, 0x40], [4, 0x00], [4, 0x10]);
const anyLiteral = fc.oneof(
  fc
    .tuple(anyForm, anyIndex, anyString)
    .map(([[bits = 0, high = 0], index, value]) => [...integerOctets(bits, high, index), ...value]),
  fc
    .tuple(anyForm, anyString, anyString)
    .map(([[, high = 0], name, value]) => [high, ...name, ...value]),
);
const anyField = fc.oneof(
  anyIndex.map((index) => integerOctets(7, 0x80, index)),
  anyLiteral,
);
const anyResize = fc
  .oneof(fc.constantFrom(0, 4096), fc.integer({ min: 0, max: 4097 }))
  .map((size) => integerOctets(5, 0x20, size));

/** A well-formed header block, whose indices may refer to missing entries. */
export const anyBlock: fc.Arbitrary<Uint8Array> = fc
  .tuple(
    fc.oneof(
      { weight: 4, arbitrary: fc.constant([]) },
      { weight: 1, arbitrary: fc.array(anyResize, { maxLength: 2 }) },
    ),
    fc.array(anyField, { maxLength: 6 }),
  )
  .map(([updates, fields]) => Uint8Array.from([...updates, ...fields].flat()));
