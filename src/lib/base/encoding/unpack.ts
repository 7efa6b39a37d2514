/**
 * A strict msgpack decoder. Its result depends only on its arguments, so all replicas accept the
 * same bytes. Time and memory are linear in the length of the input.
 */
import { OracleError } from "../errors.ts";
import { decodeUtf8Range } from "./bytes.ts";

/** The maximum number of nested lists, objects, byte arrays and timestamps. */
export const DEPTH_MAX = 64;

/** Creates the values whose representation the caller chooses. */
export interface Factories {
  /** Receives a view of the input. */
  bytes(view: Uint8Array): Uint8Array;
  /** Without this function, a timestamp is malformed. */
  timestamp?(unixMs: number): unknown;
}

/** @throws OracleError TSO_WRONG_FORMAT unless `bytes` holds exactly one supported value */
export function unpack(bytes: Uint8Array, factories: Factories): unknown {
  return new Unpacker(bytes, factories).readAll();
}

const TIME_MS_MAX = 8.64e15;
/** Longer lists grow as their items arrive, so a false length cannot allocate memory. */
const PREALLOCATED_MAX = 16;

// A call may be interrupted anywhere, so scratch space is always filled before it is read, and a
// cached name is always compared with the input.
const wide = new DataView(new ArrayBuffer(8));
/** Recent short ASCII field names, by hash. Reusing a name saves interning it again. */
const names = Array.from({ length: 1_024 }, () => "");

class Unpacker {
  readonly #bytes: Uint8Array;
  readonly #factories: Factories;
  #at = 0;

  constructor(bytes: Uint8Array, factories: Factories) {
    this.#bytes = bytes;
    this.#factories = factories;
  }

  readAll(): unknown {
    const value = this.#read(0);
    return this.#at === this.#bytes.length ? value : this.#fail("trailing bytes");
  }

  #read(depth: number): unknown {
    const type = this.#uint8();
    if (type < 0x80) return type;
    if (type >= 0xe0) return type - 0x100;
    if (type < 0xa0) return this.#readNested(type, depth + 1);
    if (type < 0xc0) return this.#readString(type - 0xa0);
    switch (type) {
      case 0xc0:
        return null;
      case 0xc2:
        return false;
      case 0xc3:
        return true;
      case 0xcb: {
        const value = this.#readWide().getFloat64(0);
        return Number.isNaN(value) ? this.#fail("NaN") : value;
      }
      case 0xcc:
        return this.#uint8();
      case 0xcd:
        return this.#uint16();
      case 0xce:
        return this.#uint32();
      case 0xcf:
        return this.#readWide().getBigUint64(0);
      case 0xd0:
        return (this.#uint8() << 24) >> 24;
      case 0xd1:
        return (this.#uint16() << 16) >> 16;
      case 0xd2:
        return this.#uint32() | 0;
      case 0xd3:
        return this.#readWide().getBigInt64(0);
      case 0xd4:
        return this.#uint16() === 0 ? undefined : this.#fail("an unknown extension");
      case 0xd9:
        return this.#readString(this.#uint8());
      case 0xda:
        return this.#readString(this.#uint16());
      case 0xdb:
        return this.#readString(this.#uint32());
      default:
        return this.#readNested(type, depth + 1);
    }
  }

  #readNested(type: number, depth: number): unknown {
    if (depth > DEPTH_MAX) return this.#fail(`more than ${DEPTH_MAX} levels of nesting`);
    if (type < 0x90) return this.#readObject(type - 0x80, depth);
    if (type < 0xa0) return this.#readList(type - 0x90, depth);
    switch (type) {
      case 0xc4:
        return this.#readBytes(this.#uint8());
      case 0xc5:
        return this.#readBytes(this.#uint16());
      case 0xc6:
        return this.#readBytes(this.#uint32());
      case 0xc7:
        return this.#readTimestamp(this.#uint8());
      case 0xd6:
        return this.#readTimestamp(4);
      case 0xd7:
        return this.#readTimestamp(8);
      case 0xdc:
        return this.#readList(this.#uint16(), depth);
      case 0xdd:
        return this.#readList(this.#uint32(), depth);
      case 0xde:
        return this.#readObject(this.#uint16(), depth);
      case 0xdf:
        return this.#readObject(this.#uint32(), depth);
      default:
        return this.#fail(`the unsupported type 0x${type.toString(16)}`);
    }
  }

  #readList(length: number, depth: number): unknown[] {
    if (length > this.#bytes.length - this.#at) return this.#fail("an unexpected end");
    const list = new Array<unknown>(Math.min(length, PREALLOCATED_MAX));
    for (let index = 0; index < length; index++) list[index] = this.#read(depth);
    return list;
  }

  #readObject(length: number, depth: number): object {
    const object: Record<string, unknown> = {};
    for (let index = 0; index < length; index++) {
      const name = this.#readName(depth);
      if (typeof name !== "string" || name === "__proto__") {
        return this.#fail("an invalid field name");
      }
      object[name] = this.#read(depth);
    }
    return object;
  }

  #readName(depth: number): unknown {
    const bytes = this.#bytes;
    const length = (bytes[this.#at] ?? 0) - 0xa0;
    if (length < 0 || length >= 32) return this.#read(depth);
    const from = this.#skip(1 + length) + 1;
    let hash = 0;
    for (let at = from; at < from + length; at++) hash = (31 * hash + (bytes[at] ?? 0)) & 1_023;
    const cached = names[hash];
    if (cached?.length === length) {
      let same = 0;
      while (same < length && cached.charCodeAt(same) === bytes[from + same]) same++;
      if (same === length) return cached;
    }
    this.#at = from;
    const name = this.#readString(length);
    if (name.length === length) names[hash] = name;
    return name;
  }

  #readString(length: number): string {
    const from = this.#skip(length);
    return decodeUtf8Range(this.#bytes, from, this.#at) ?? this.#fail("invalid UTF-8");
  }

  #readBytes(length: number): Uint8Array {
    const from = this.#skip(length);
    return this.#factories.bytes(this.#bytes.subarray(from, this.#at));
  }

  #readTimestamp(length: number): unknown {
    const isTimestamp = this.#uint8() === 0xff && (length === 4 || length === 8 || length === 12);
    if (!isTimestamp || this.#factories.timestamp === undefined) {
      return this.#fail("an unknown extension");
    }
    // The 8-byte form shifts its nanoseconds left by two bits.
    const ms = length === 4 ? 0 : this.#uint32() / (length === 8 ? 4e6 : 1e6);
    const seconds = length === 12 ? Number(this.#readWide().getBigInt64(0)) : this.#uint32();
    const unixMs = 1_000 * seconds + ms;
    return Number.isInteger(ms) && ms < 1_000 && Math.abs(unixMs) <= TIME_MS_MAX
      ? this.#factories.timestamp(unixMs)
      : this.#fail("an invalid timestamp");
  }

  #readWide(): DataView {
    wide.setUint32(0, this.#uint32());
    wide.setUint32(4, this.#uint32());
    return wide;
  }

  #uint8(): number {
    return this.#bytes[this.#at++] ?? this.#fail("an unexpected end");
  }

  #uint16(): number {
    return (this.#uint8() << 8) | this.#uint8();
  }

  #uint32(): number {
    return ((this.#uint16() << 16) | this.#uint16()) >>> 0;
  }

  /** Returns the offset of the skipped bytes. */
  #skip(length: number): number {
    const from = this.#at;
    if (length > this.#bytes.length - from) return this.#fail("an unexpected end");
    this.#at += length;
    return from;
  }

  #fail(found: string): never {
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `an encoded value has ${found} near byte ${this.#at}`,
    );
  }
}
