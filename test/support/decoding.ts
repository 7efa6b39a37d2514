/**
 * Checks the contract of every decoder: it rejects invalid bytes with TSO_WRONG_FORMAT, and
 * otherwise returns a value of its declared type.
 */

import { crc32 } from "node:zlib";
import type { Codec } from "../../src/lib/base/encoding/shape.ts";
import { OracleError } from "../../src/lib/base/errors.ts";
import { invariant } from "../../src/lib/base/invariant.ts";
import { snapshotHead } from "../../src/lib/disk/snapshot-format.ts";

const U64_MAX = 2n ** 64n - 1n;
/** The fields with 128 bits. */
const EPOCHS = new Set(["epoch", "fence", "by"]);

/**
 * Returns "refused" for TSO_WRONG_FORMAT, or "decoded" for a well-formed value that survives a
 * round trip. Throws in any other case.
 */
export function checkDecoder<T>(codec: Codec<T>, bytes: Uint8Array): "refused" | "decoded" {
  const decoded = tryDecode(codec, bytes);
  if (decoded === undefined) return "refused";
  checkWellFormed("", decoded.value);
  const encoded = codec.encode(decoded.value);
  invariant(
    toHex(codec.encode(codec.decode(encoded))) === toHex(encoded),
    "a decoded value encodes and decodes to itself",
  );
  return "decoded";
}

/** Returns `undefined` if the codec throws TSO_WRONG_FORMAT, and rethrows any other error. */
export function tryDecode<T>(
  codec: Codec<T>,
  bytes: Uint8Array,
): { readonly value: T } | undefined {
  return unlessWrongFormat(() => ({ value: codec.decode(bytes) }));
}

/** Returns undefined if `read` throws TSO_WRONG_FORMAT, and rethrows any other error. */
export function unlessWrongFormat<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (error instanceof OracleError && error.code === "TSO_WRONG_FORMAT") return undefined;
    throw error;
  }
}

/** Returns a copy of a snapshot, export or backup file, with valid checksums and chunk count. */
export function repairSnapshot(bytes: Uint8Array): Uint8Array {
  const copy = new Uint8Array(bytes);
  const view = new DataView(copy.buffer);
  let chunks = 0;
  for (let at = snapshotHead().length; at + 8 <= copy.length; chunks++) {
    const length = view.getUint32(at, true);
    const end = at + 8 + length;
    if (end > copy.length) {
      if (length === 0xffff_ffff) view.setUint32(at + 4, chunks, true);
      break;
    }
    view.setUint32(at + 4, crc32(copy.subarray(at + 8, end)), true);
    at = end;
  }
  return copy;
}

export function* damaged(bytes: Uint8Array): Generator<Uint8Array> {
  for (let length = 0; length < bytes.length; length++) yield bytes.subarray(0, length);
  for (let bit = 0; bit < 8 * bytes.length; bit++) {
    yield bytes.map((byte, index) => (index === bit >> 3 ? byte ^ (1 << (bit & 7)) : byte));
  }
}

export function toHex(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("hex");
}

export function fromHex(hex: string): Uint8Array {
  return Uint8Array.from(hex.match(/../g) ?? [], (digits) => Number.parseInt(digits, 16));
}

/**
 * Allows only non-negative integers within their range, well-formed strings, bytes, booleans, and
 * arrays and objects of these.
 */
function checkWellFormed(name: string, value: unknown): void {
  if (typeof value === "number") {
    invariant(Number.isSafeInteger(value) && value >= 0, "a number is whole, from 0 up", {
      name,
      value,
    });
  } else if (typeof value === "bigint") {
    const max = EPOCHS.has(name) ? (U64_MAX << 64n) + U64_MAX : U64_MAX;
    invariant(value >= 0n && value <= max, "a large number fits its bits", { name, value });
  } else if (typeof value === "string") {
    invariant(value.isWellFormed(), "a text is well-formed", { name });
  } else if (value instanceof Uint8Array || value === undefined || typeof value === "boolean") {
    return;
  } else {
    invariant(
      typeof value === "object" && value !== null,
      "a value is a number, text, bytes, a list or an object",
      { name },
    );
    const isPlain = Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype;
    invariant(isPlain, "an object has no class", { name });
    for (const [key, part] of Object.entries(value)) {
      checkWellFormed(Array.isArray(value) ? name : key, part);
    }
  }
}
