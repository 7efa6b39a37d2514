/**
 * Encodes rows, inputs and results. A value that would not be decoded as an equal value is
 * rejected, because the caller would otherwise see one value and the replicas another.
 *
 * The encoding is msgpack. Logs hold hashes of it, so the bytes of a value must never change.
 */
import { types } from "node:util";
import { putAscii } from "../base/encoding/byte-arrays.ts";
import { isBytes } from "../base/encoding/bytes.ts";
import {
  BYTES,
  type IntegerWriter,
  LIST,
  MAP,
  TEXT,
  writeBigint,
  writeHead,
  writeNumber,
} from "../base/encoding/pack.ts";
import { U64_MAX } from "../base/encoding/u64.ts";
import { DEPTH_MAX, type Factories, unpack } from "../base/encoding/unpack.ts";
import { OracleError } from "../base/errors.ts";

/** The size limit of an encoded value. It is a constant because all replicas must agree on it. */
export const VALUE_BYTES_MAX = 256 * 1024;
/** An oversized value is encoded up to this size, so that the error can state its exact size. */
const MEASURED_BYTES_MAX = 64 * VALUE_BYTES_MAX;
const SLAB_BYTES = 8_192;
/** ASCII strings up to this length are copied by a loop, which avoids two native calls. */
const SHORT_LENGTH = 64;
const I64_MIN = -(2n ** 63n);

const COPIES: Factories = {
  bytes: (view) => new Uint8Array(view),
  timestamp: (unixMs) => new Date(unixMs),
};

/**
 * A call takes this encoder, and puts it back only after it has succeeded. A call from a getter, or
 * after an exception or a `vm` timeout, therefore never finds one in the middle of a value.
 */
let idle: Encoder | undefined;

/**
 * @param what identifies the value in error messages
 * @returns a view of a shared buffer, which is never overwritten. Copy it to keep it for long.
 * @throws OracleError TSO_INVALID_ARGUMENT with the path of the unsupported part, or the size limit
 */
export function encodeValue(what: string, value: unknown): Buffer {
  return runEncoder(what, value).toBytes();
}

/** Like `encodeValue`, but returns the Latin-1 string that a table stores. */
export function encodeStored(what: string, value: unknown): string {
  return runEncoder(what, value).toStored();
}

function runEncoder(what: string, value: unknown): Encoder {
  const encoder = idle ?? new Encoder();
  idle = undefined;
  encoder.encode(what, value);
  idle = encoder;
  return encoder;
}

/**
 * Returns a new copy of an encoded value.
 * @throws OracleError TSO_WRONG_FORMAT
 */
export function decodeValue(bytes: Uint8Array): unknown {
  if (bytes.length <= VALUE_BYTES_MAX) return unpack(bytes, COPIES);
  throw new OracleError(
    "TSO_WRONG_FORMAT",
    `an encoded value has ${bytes.length} bytes, but the limit is ${VALUE_BYTES_MAX}`,
  );
}

/** Validates and encodes in one pass. It must be discarded if `encode` does not return. */
class Encoder implements IntegerWriter {
  readonly #path: (string | number)[] = [];
  #what = "";
  /** A lower bound of the encoded size, which limits the work on an oversized value. */
  #bytesMin = 0;
  /** The current value occupies `[#from, #at)`, after the values that were already returned. */
  #slab = Buffer.alloc(SLAB_BYTES);
  #from = 0;
  #at = 0;

  encode(what: string, value: unknown): void {
    this.#what = what;
    this.#bytesMin = 0;
    this.#from = this.#at;
    this.#write(value);
    if (this.#size > VALUE_BYTES_MAX) throw tooLarge(what, `${this.#size} bytes`);
  }

  toBytes(): Buffer {
    return this.#slab.subarray(this.#from, this.#at);
  }

  toStored(): string {
    return this.#slab.toString("latin1", this.#from, this.#at);
  }

  uint8(value: number): void {
    if (this.#at >= this.#slab.length) this.#reserve(1);
    this.#slab[this.#at++] = value;
  }

  uint16(value: number): void {
    this.uint8(value >>> 8);
    this.uint8(value);
  }

  uint32(value: number): void {
    this.uint16(value >>> 16);
    this.uint16(value);
  }

  get #size(): number {
    return this.#at - this.#from;
  }

  #write(value: unknown): void {
    if (typeof value === "object" && value !== null) return this.#writeObject(value);
    this.#count(typeof value === "string" ? value.length + 1 : 1);
    switch (typeof value) {
      case "undefined":
        this.uint8(0xd4); // Extension 0, with one zero byte.
        return this.uint16(0);
      case "object":
        return this.uint8(0xc0);
      case "boolean":
        return this.uint8(value ? 0xc3 : 0xc2);
      case "number":
        return Number.isNaN(value) ? this.#reject("NaN") : writeNumber(this, value);
      case "bigint":
        if (value < I64_MIN || value > U64_MAX) return this.#reject("a bigint over 64 bits");
        return writeBigint(this, value);
      case "string":
        if (!value.isWellFormed()) return this.#reject("a string with a lone surrogate");
        return this.#writeString(value);
      default:
        return this.#reject(`a ${typeof value}`);
    }
  }

  #writeObject(value: object): void {
    const isBinary = isBytes(value);
    this.#count(isBinary ? value.length + 1 : 1);
    if (this.#path.length === DEPTH_MAX)
      return this.#reject(`circular, or nested more than ${DEPTH_MAX} levels deep`);
    if (Array.isArray(value)) return this.#writeList(value);
    if (isBinary) {
      // Unlike a subclass, a copy cannot misreport its length.
      const bytes = new Uint8Array(value);
      writeHead(this, bytes.length, BYTES);
      return this.#append(bytes);
    }
    if (types.isDate(value)) {
      const unixMs = Date.prototype.getTime.call(value);
      return Number.isNaN(unixMs) ? this.#reject("an invalid Date") : writeTimestamp(this, unixMs);
    }
    // This also accepts the plain objects of another realm, such as a Jest sandbox.
    const prototype: object | null = Object.getPrototypeOf(value);
    if (prototype !== null && Object.getPrototypeOf(prototype) !== null)
      return this.#reject(`an instance of ${value.constructor?.name}`);
    const fields = Object.entries(value);
    writeHead(this, fields.length, MAP);
    for (const [name, field] of fields) {
      if (name === "__proto__" || !name.isWellFormed())
        return this.#reject(`an object with the field ${JSON.stringify(name)}`);
      this.#writeString(name);
      this.#writeField(name, field);
    }
  }

  #writeList(list: readonly unknown[]): void {
    const { length } = list;
    const headAt = this.#size;
    writeHead(this, length, LIST);
    const itemsAt = this.#size;
    let count = 0;
    for (const item of list) this.#writeField(count++, item);
    if (count === length) return;
    // A getter has resized the array, or the array has a custom iterator.
    const items = new Uint8Array(this.#slab.subarray(this.#from + itemsAt, this.#at));
    this.#at = this.#from + headAt;
    writeHead(this, count, LIST);
    this.#append(items);
  }

  #writeField(name: string | number, value: unknown): void {
    this.#path.push(name);
    this.#write(value);
    this.#path.pop();
  }

  #writeString(text: string): void {
    if (text.length <= SHORT_LENGTH) {
      this.#reserve(2 + text.length);
      const headAt = this.#at;
      writeHead(this, text.length, TEXT);
      const end = putAscii(this.#slab, this.#at, text);
      this.#at = end === -1 ? headAt : end;
      if (end !== -1) return;
    }
    const length = Buffer.byteLength(text);
    writeHead(this, length, TEXT);
    this.#reserve(length);
    this.#at += this.#slab.write(text, this.#at);
  }

  #append(bytes: Uint8Array): void {
    this.#reserve(bytes.length);
    this.#slab.set(bytes, this.#at);
    this.#at += bytes.length;
  }

  /** Moves the current value to a new slab if `length` more bytes do not fit. */
  #reserve(length: number): void {
    if (this.#at + length <= this.#slab.length) return;
    const size = this.#size + length;
    if (size > MEASURED_BYTES_MAX) throw tooLarge(this.#what, `at least ${size} bytes`);
    const slab = Buffer.alloc(Math.max(SLAB_BYTES, 2 * size));
    this.#at = this.#slab.copy(slab, 0, this.#from, this.#at);
    this.#from = 0;
    this.#slab = slab;
  }

  #count(bytes: number): void {
    this.#bytesMin += bytes;
    if (this.#bytesMin > VALUE_BYTES_MAX)
      throw tooLarge(this.#what, `at least ${this.#bytesMin} bytes`);
  }

  #reject(found: string): never {
    const path = this.#path.slice(0, 8).join(".").slice(0, 200);
    throw new OracleError(
      "TSO_INVALID_ARGUMENT",
      `${this.#what}${path === "" ? "" : ` at ${path}`} is ${found}, which cannot be stored. Use null, undefined, booleans, numbers, bigints, strings, Dates, Uint8Arrays, arrays and plain objects`,
    );
  }
}

/** Writes msgpack's timestamp extension in its form of 12, 4 or 8 bytes. */
function writeTimestamp(out: IntegerWriter, unixMs: number): void {
  const seconds = Math.floor(unixMs / 1_000);
  const nanoseconds = (unixMs - 1_000 * seconds) * 1e6;
  if (seconds < 0 || seconds >= 2 ** 32) {
    out.uint8(0xc7);
    out.uint16(0x0cff);
    out.uint32(nanoseconds);
    out.uint32(Math.floor(seconds / 2 ** 32));
  } else if (nanoseconds === 0) {
    out.uint16(0xd6ff);
  } else {
    out.uint16(0xd7ff);
    out.uint32(4 * nanoseconds);
  }
  out.uint32(seconds);
}

function tooLarge(what: string, size: string): OracleError {
  return new OracleError(
    "TSO_INVALID_ARGUMENT",
    `${what} has ${size} when encoded, but the limit is ${VALUE_BYTES_MAX}`,
  );
}
