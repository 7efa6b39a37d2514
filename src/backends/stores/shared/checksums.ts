/**
 * The checksums of stored values. By default, neither etcd nor PostgreSQL before 18 verifies what it
 * reads from its disk.
 *
 * Each checksum is in a part of the value that has no effect on the state. A checked value has a
 * long form of msgpack's list header, whereas a value from before 0.12.0 has the shortest. Changing
 * one header into the other leaves trailing bytes, so no decoder accepts it.
 */
import { crc32 } from "node:zlib";
import { sameBytes } from "../../../lib/base/encoding/bytes.ts";
import { NewerFormat } from "../../../lib/base/encoding/shape.ts";
import { OracleError } from "../../../lib/base/errors.ts";

/** A stored value that cannot be read, or that does not match its checksum or its key. */
export class DamagedValue extends OracleError {
  /** What is wrong with the value, without its key and the remedy. */
  readonly reason: string;

  constructor(key: string, reason: string) {
    super(
      "TSO_WRONG_FORMAT",
      `the stored value ${JSON.stringify(key)} is damaged: ${reason}. Do not delete it. Stop all servers, and run \`tsoracle recover --sequences FILE\` on this store (docs/operations/store-rollback.md)`,
    );
    this.reason = reason;
  }
}

export const MISMATCH = "it does not match its checksum";

/** The header of a list of two, with a length of 16 bits. */
const LONG_PAIR = Uint8Array.of(0xdc, 0, 2);

export function isChecked(value: Uint8Array): boolean {
  return value[0] === 0xdc || value[0] === 0xdd;
}

/**
 * @param key Names the value in an error.
 * @throws DamagedValue; NewerFormat only for a value with the shortest header, which a later format
 * must therefore have.
 */
export function decodeStored<T>(
  codec: { decode(value: Uint8Array): T },
  key: string | Buffer,
  value: Uint8Array,
): T {
  try {
    return codec.decode(value);
  } catch (error) {
    if (!(error instanceof OracleError)) throw error;
    if (isChecked(value)) throw new DamagedValue(`${key}`, MISMATCH);
    throw error instanceof NewerFormat ? error : new DamagedValue(`${key}`, error.detail);
  }
}

/** A field that has no effect on the state, and that holds a CRC-32. */
export interface ChecksumField {
  /** Returns the field's offset in a checked value of this length. */
  readonly locate: (length: number) => number;
  /** A string field must be valid UTF-8, so it takes 8 hexadecimal digits instead of 4 bytes. */
  readonly encoding: "binary" | "hex";
}

/**
 * @param encoded A value with a placeholder in the field.
 * @param name Is covered by the checksum, so that the value is valid under no other name.
 */
export function fillField(encoded: Uint8Array, field: ChecksumField, name: Uint8Array): Uint8Array {
  const value = new Uint8Array(LONG_PAIR.length + encoded.length - 1);
  value.set(LONG_PAIR);
  value.set(encoded.subarray(1), LONG_PAIR.length);
  value.set(computeField(value, field, name), field.locate(value.length));
  return value;
}

export function matchesField(value: Uint8Array, field: ChecksumField, name: Uint8Array): boolean {
  const expected = computeField(value, field, name);
  const at = field.locate(value.length);
  return sameBytes(expected, value.subarray(at, at + expected.length));
}

function computeField(value: Uint8Array, field: ChecksumField, name: Uint8Array): Uint8Array {
  const at = field.locate(value.length);
  const end = at + (field.encoding === "hex" ? 8 : 4);
  const crc = Buffer.allocUnsafe(4);
  crc.writeUInt32BE(crc32(value.subarray(end), crc32(value.subarray(0, at), crc32(name))));
  return field.encoding === "hex" ? Buffer.from(crc.toString("hex")) : crc;
}

/** The ways to write a small number, or the header of a short list, in msgpack. */
type Forms = readonly ((small: number) => readonly number[])[];

const LONG_LISTS: Forms = [(length) => [0xdc, 0, length], (length) => [0xdd, 0, 0, 0, length]];
const LISTS: Forms = [(length) => [0x90 + length], ...LONG_LISTS];
const NUMBERS: Forms = [
  (number) => [number],
  (number) => [0xcc, number],
  (number) => [0xcd, 0, number],
  (number) => [0xce, 0, 0, 0, number],
  (number) => [0xd0, number],
  (number) => [0xd1, 0, number],
  (number) => [0xd2, 0, 0, 0, number],
  (number) => [0xcb, ...toFloat64(number)],
];

/** Every item begins `[format, [tag, [`. In the shortest form, these are five bytes. */
const OPENING: readonly Forms[] = [LONG_LISTS, NUMBERS, LISTS, NUMBERS, LISTS];
/** The largest prime that the 1,152 forms of the opening can express. */
const MODULUS = 1_151;

/**
 * Adds a checksum to an item without a spare field, by choosing the forms of its opening. They spell
 * the item's remainder modulo a prime above 255, which changes with any one byte.
 */
export function spellChecksum(encoded: Uint8Array): Uint8Array {
  let remainder = 0;
  for (const byte of encoded) remainder = (remainder * 256 + byte) % MODULUS;
  const opening: number[] = [];
  for (const [at, forms] of OPENING.entries()) {
    const small = (encoded[at] ?? 0) - (forms === NUMBERS ? 0 : 0x90);
    opening.push(...(forms[remainder % forms.length]?.(small) ?? []));
    remainder = Math.floor(remainder / forms.length);
  }
  const value = new Uint8Array(opening.length + encoded.length - OPENING.length);
  value.set(opening);
  value.set(encoded.subarray(OPENING.length), opening.length);
  return value;
}

function toFloat64(number: number): Uint8Array {
  const bytes = Buffer.allocUnsafe(8);
  bytes.writeDoubleBE(number);
  return bytes;
}
