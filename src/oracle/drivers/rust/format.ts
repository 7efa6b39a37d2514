/**
 * Decodes the files that a single Rust tsoracle server stores in its data directory. Numbers are
 * little-endian. The last four bytes of each file are the CRC-32C of all preceding bytes.
 *
 *     state   'TSOR' | 1 u8 | high water u64
 *     dense   'TSOD' | 1 u8 | max keys u64 | count u32
 *             | count x (key length u16 | key in UTF-8 | next value u64)
 *     leases  'TSOO' | 1 u8 | count u32
 *             | count x (id u64 | holder length u16 | holder | holder epoch u64 | ttl u64
 *             | bound u64 | expires at u64 | superseded u8)
 *
 * Times are in ms. Keys and IDs are in ascending order.
 */
import { compareUtf8, decodeUtf8Strict } from "../../../lib/base/encoding/bytes.ts";
import { OracleError } from "../../../lib/base/errors.ts";
import { crc32c } from "../../../lib/disk/crc32c.ts";
import { damaged } from "../../../lib/disk/recovery.ts";
import { PHYSICAL_MS_MAX } from "../../rules/timestamp.ts";
import type { RustLease, RustSequences } from "./state.ts";

const FORMAT = 1;
const HEAD_BYTES = 5;
const CRC_BYTES = 4;
/** The maximum length of a key or a lease holder. */
const NAME_BYTES_MAX = 128;

/** All decoders throw OracleError TSO_STORAGE, with `path` and the offset, if a file is damaged. */
export function decodeState(path: string, bytes: Uint8Array): number {
  const fields = new Fields(path, bytes, "TSOR");
  const highWater = fields.ms("high water");
  fields.end();
  return highWater;
}

export function decodeDense(path: string, bytes: Uint8Array): RustSequences {
  const fields = new Fields(path, bytes, "TSOD");
  const maxKeys = fields.u64();
  const next = new Map<string, bigint>();
  let last = "";
  for (let left = fields.u32(); left > 0; left--) {
    const { at } = fields;
    const key = decodeUtf8Strict(fields.name("key"));
    if (key === undefined) throw fields.damaged(at, "a key is not valid UTF-8");
    if (compareUtf8(key, last) <= 0) {
      throw fields.damaged(at, "the keys are not in ascending order");
    }
    next.set(key, fields.u64());
    last = key;
  }
  fields.end();
  return { maxKeys, next };
}

export function decodeLeases(path: string, bytes: Uint8Array): readonly RustLease[] {
  const fields = new Fields(path, bytes, "TSOO");
  const leases: RustLease[] = [];
  for (let left = fields.u32(); left > 0; left--) {
    const { at } = fields;
    const lease: RustLease = {
      id: fields.ms("lease id"),
      holder: fields.name("holder"),
      holderEpoch: fields.u64(),
      ttlMs: fields.ms("ttl"),
      bound: fields.ms("bound"),
      expiresAtMs: fields.ms("expiry"),
      isSuperseded: fields.flag(),
    };
    if (lease.id <= (leases.at(-1)?.id ?? -1)) {
      throw fields.damaged(at, "the lease IDs are not in ascending order");
    }
    if (lease.ttlMs === 0 || lease.id > lease.bound) {
      throw fields.damaged(at, `lease ${lease.id} has a TTL of 0 or a bound below its ID`);
    }
    leases.push(lease);
  }
  fields.end();
  return leases;
}

/** Verifies the checksum of one file, and then reads its fields. */
class Fields {
  readonly #path: string;
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  /** Offset of the checksum. */
  readonly #end: number;
  /** Offset of the next field. */
  at = HEAD_BYTES;

  constructor(path: string, bytes: Uint8Array, magic: string) {
    this.#path = path;
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    this.#end = bytes.length - CRC_BYTES;
    if (this.#end < HEAD_BYTES) throw this.damaged(bytes.length, "the file is truncated");
    if (String.fromCharCode(...bytes.subarray(0, magic.length)) !== magic) {
      throw this.damaged(0, `the file does not start with ${magic}`);
    }
    if (this.#view.getUint32(this.#end, true) !== crc32c(bytes.subarray(0, this.#end))) {
      throw this.damaged(this.#end, "the checksum is wrong: the file is damaged or truncated");
    }
    const format = this.#view.getUint8(HEAD_BYTES - 1);
    if (format !== FORMAT) {
      throw new OracleError(
        "TSO_WRONG_FORMAT",
        `${path} uses Rust tsoracle format ${format}, but this release reads only format ${FORMAT}`,
      );
    }
  }

  damaged(at: number, what: string): OracleError {
    return damaged(this.#path, at, what);
  }

  u32(): number {
    return this.#view.getUint32(this.#take(4), true);
  }

  u64(): bigint {
    return this.#view.getBigUint64(this.#take(8), true);
  }

  ms(name: string): number {
    const { at } = this;
    const value = this.u64();
    if (value > BigInt(PHYSICAL_MS_MAX)) {
      throw this.damaged(at, `the ${name}, ${value} ms, is above 2^46-1`);
    }
    return Number(value);
  }

  flag(): boolean {
    const { at } = this;
    const value = this.#view.getUint8(this.#take(1));
    if (value > 1) throw this.damaged(at, `a flag is ${value}, but must be 0 or 1`);
    return value === 1;
  }

  name(what: string): Uint8Array {
    const { at } = this;
    const length = this.#view.getUint16(this.#take(2), true);
    if (length < 1 || length > NAME_BYTES_MAX) {
      throw this.damaged(at, `a ${what} has ${length} bytes, but must have 1 to ${NAME_BYTES_MAX}`);
    }
    const from = this.#take(length);
    return new Uint8Array(this.#bytes.subarray(from, from + length));
  }

  end(): void {
    if (this.at < this.#end) {
      throw this.damaged(this.at, `${this.#end - this.at} unexpected bytes follow the last field`);
    }
  }

  #take(length: number): number {
    const { at } = this;
    if (at + length > this.#end) throw this.damaged(at, "a field is truncated");
    this.at += length;
    return at;
  }
}
