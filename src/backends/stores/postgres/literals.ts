/**
 * Puts a statement's values into its text, so that it travels as one protocol message. With separate
 * parameters, PostgreSQL executes a write and then keeps its locks until a further message arrives,
 * and no timeout ends that wait if the sender has vanished.
 */

import { isBytes } from "../../../lib/base/encoding/bytes.ts";
import { invariant } from "../../../lib/base/invariant.ts";

/** `undefined` is SQL's null. */
export type Value = string | number | Uint8Array | readonly Uint8Array[] | undefined;

/** Quoted names and literals are matched too, because a schema's name may contain `$1`. */
const PLACEHOLDER = /"[^"]*"|'[^']*'|\$(\d+)/g;

/** Replaces `$1`, `$2` and so on with literals, whose types PostgreSQL infers. */
export function bindValues(text: string, values: readonly Value[] = []): string {
  return text.replace(PLACEHOLDER, (match, position: string | undefined) => {
    if (position === undefined) return match;
    invariant(Number(position) <= values.length, "every placeholder has a value");
    const value = values[Number(position) - 1];
    if (value === undefined) return "null";
    if (typeof value !== "object") return quote(`${value}`);
    if (isBytes(value)) return `E'\\\\x${toHex(value)}'`;
    return `E'{${value.map((bytes) => `\\\\\\\\x${toHex(bytes)}`).join()}}'`;
  });
}

/**
 * Returns a string literal. A backslash in it is always followed by digits, so neither
 * `standard_conforming_strings` nor the client encoding can change where it ends.
 */
export function quote(text: string): string {
  return `E'${text.replaceAll("\\", "\\134").replaceAll("\0", "\\000").replaceAll("'", "''")}'`;
}

function toHex({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString("hex");
}
