import { invariant } from "../../base/invariant.ts";
import type { Field } from "./field.ts";
import { STATIC_TABLE } from "./static-table.ts";

/**
 * A size update that sets the dynamic table to 0 (RFC 7541, 6.3). The first block on a connection
 * must begin with it; then later blocks need none.
 */
export const TABLE_SIZE_ZERO = 0x20;

/** Index of the first entry with each name. Other entries with that name follow it. */
const FIRST_INDEX = new Map(STATIC_TABLE.map(([name], at) => [name, at + 1] as const).reverse());

/**
 * Encodes a header block with the static table and literals only. It has no state, so the same
 * fields give the same octets on every connection: a block can be encoded once and shared, and
 * blocks can be concatenated.
 */
export function encodeFields(fields: readonly Field[]): Uint8Array {
  const octets: number[] = [];
  for (const [name, value] of fields) {
    const first = FIRST_INDEX.get(name) ?? 0;
    const exact = first === 0 ? 0 : indexOf(first, name, value);
    if (exact !== 0) {
      octets.push(0x80 | exact);
      continue;
    }
    putInteger(octets, 0x0f, first);
    if (first === 0) putText(octets, name);
    putText(octets, value);
  }
  return Uint8Array.from(octets);
}

/** The index of the entry with this name and value; 0 if the static table has none. */
function indexOf(first: number, name: string, value: string): number {
  for (let index = first; STATIC_TABLE[index - 1]?.[0] === name; index++) {
    if (STATIC_TABLE[index - 1]?.[1] === value) return index;
  }
  return 0;
}

function putText(octets: number[], text: string): void {
  putInteger(octets, 0x7f, text.length);
  for (let at = 0; at < text.length; at++) {
    const octet = text.charCodeAt(at);
    invariant(octet <= 0xff, "the characters of a header field are octets");
    octets.push(octet);
  }
}

/**
 * An integer whose first octet has only the bits of `prefix` (RFC 7541, 5.1). The bits above are 0,
 * which means a literal without indexing (6.2.2), or a string without Huffman coding (5.2).
 */
function putInteger(octets: number[], prefix: number, value: number): void {
  if (value < prefix) {
    octets.push(value);
    return;
  }
  octets.push(prefix);
  let rest = value - prefix;
  for (; rest >= 0x80; rest >>>= 7) octets.push(0x80 | (rest & 0x7f));
  octets.push(rest);
}
