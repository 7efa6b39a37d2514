/**
 * Log entries and their records. The leader that appends an entry encodes its record once; the same
 * bytes are stored, sent and served to peers. `(slot, origin)` identifies one entry and, through
 * the chain of checksums, the whole log before it (INV-2, INV-3).
 */
import { crc32 } from "node:zlib";
import { type Shape, whole } from "../../../lib/base/encoding/shape.ts";
import { OracleError } from "../../../lib/base/errors.ts";
import type { NodeId, Slot } from "../../../lib/base/ids.ts";
import { invariant } from "../../../lib/base/invariant.ts";
import type { Ballot } from "./ballot.ts";

/**
 * The kind of a log entry:
 * - `start`: the first entry of a leadership. It has no payload.
 * - `app`: an application command.
 * - `config`: the membership, effective from the next slot.
 */
export type EntryKind = "start" | "app" | "config";

/** An entry of the replicated log. */
export interface Entry {
  readonly slot: Slot;
  /**
   * The ballot of the leader that first appended the entry. Later leaders preserve it. It is never
   * compared with a promise.
   */
  readonly origin: Ballot;
  readonly kind: EntryKind;
  /** The application's bytes, as a view into `record`. */
  readonly payload: Uint8Array;
  /** A checksum over this entry and all entries before it. */
  readonly chain: number;
  /** A checksum over this entry's record, up to the `chain` field. */
  readonly bodyCrc: number;
  /** The whole record, as stored and sent. */
  readonly record: Uint8Array;
}

const KINDS: readonly EntryKind[] = ["start", "app", "config"];
const MAGIC = 0xe7;
const HEAD = 30;
const TAIL = 8;

/** CRC-32 table for one byte, with the polynomial of zlib's `crc32`. */
const CRC_OF_BYTE = Int32Array.from({ length: 256 }, (_, byte) => {
  let rest = byte;
  for (let bit = 0; bit < 8; bit++) rest = (rest >>> 1) ^ (rest & 1 ? 0xedb88320 : 0);
  return rest;
});

/** The size of a record without its payload, in bytes. */
export const RECORD_OVERHEAD = HEAD + TAIL;
/** The maximum payload size, in bytes. A larger length field indicates damage. */
export const PAYLOAD_BYTES_MAX = 64 * 1024 * 1024;

export interface NewEntry {
  readonly slot: Slot;
  readonly origin: Ballot;
  readonly kind: EntryKind;
  /** The payload, which is copied into the record. */
  readonly payload: Uint8Array;
  /** The `chain` of the previous entry, or 0 at slot 1. */
  readonly previousChain: number;
}

/**
 * Encodes a record: `magic u8 | kind u8 | flags u16 | slot u64 | round u64 | prio u16 | node u32 |
 * len u32 | payload | chain u32 | crc u32`, little-endian. The checksum covers the slot, so a
 * record read from the wrong place is noticed.
 */
export function createEntry({ slot, origin, kind, payload, previousChain }: NewEntry): Entry {
  invariant(payload.length <= PAYLOAD_BYTES_MAX, "a payload fits a record", {
    bytes: payload.length,
  });
  const bytes = new Uint8Array(RECORD_OVERHEAD + payload.length);
  const view = new DataView(bytes.buffer);
  bytes[0] = MAGIC;
  bytes[1] = KINDS.indexOf(kind);
  setU64(view, 4, slot);
  setU64(view, 12, origin.round);
  view.setUint16(20, origin.prio, true);
  view.setUint32(22, origin.node, true);
  view.setUint32(26, payload.length, true);
  bytes.set(payload, HEAD);
  const end = HEAD + payload.length;
  const bodyCrc = crc32(bytes.subarray(0, end));
  const chain = crcAfter(previousChain, bodyCrc);
  view.setUint32(end, chain, true);
  view.setUint32(end + 4, crcAfter(bodyCrc, chain), true);
  return { slot, origin, kind, payload: bytes.subarray(HEAD, end), chain, bodyCrc, record: bytes };
}

/** A value of `Entry.chain`. */
export const chainShape: Shape<number> = whole(0xffff_ffff);

/**
 * Decodes one complete record and verifies its checksum. `continues` verifies its place in the log.
 * @throws OracleError TSO_WRONG_FORMAT
 */
export function decodeEntry(record: Uint8Array): Entry {
  if (record.length < RECORD_OVERHEAD) {
    throw malformed(`it has ${record.length} bytes, and a record has at least ${RECORD_OVERHEAD}`);
  }
  const view = new DataView(record.buffer, record.byteOffset, record.byteLength);
  if (record[0] !== MAGIC) throw malformed(`it begins with ${record[0]}, not with ${MAGIC}`);
  const length = view.getUint32(26, true);
  if (length !== record.length - RECORD_OVERHEAD) {
    throw malformed(
      `its header specifies ${length} bytes of payload, but it has ${record.length - RECORD_OVERHEAD}`,
    );
  }
  const end = HEAD + length;
  const bodyCrc = crc32(record.subarray(0, end));
  const chain = view.getUint32(end, true);
  if (view.getUint32(end + 4, true) !== crcAfter(bodyCrc, chain)) {
    throw malformed("its checksum does not match");
  }
  const kind = KINDS[view.getUint8(1)];
  if (kind === undefined) {
    throw malformed(`kind ${view.getUint8(1)} is not one of ${KINDS.join(", ")}`);
  }
  if (view.getUint16(2, true) !== 0) throw malformed("its flags are not 0");
  const slot = getU64(view, 4);
  if (slot < 1) throw malformed("its slot is 0");
  const origin: Ballot = {
    round: getU64(view, 12),
    prio: view.getUint16(20, true),
    node: view.getUint32(22, true) as NodeId,
  };
  return {
    slot: slot as Slot,
    origin,
    kind,
    payload: record.subarray(HEAD, end),
    chain,
    bodyCrc,
    record,
  };
}

/**
 * Reads the length in bytes of the record at offset `at` from its header. The record may extend
 * beyond `bytes`.
 * @throws OracleError TSO_WRONG_FORMAT if too few bytes remain for a record
 */
export function recordLength(bytes: Uint8Array, at: number): number {
  if (at + RECORD_OVERHEAD > bytes.length) {
    throw malformed(
      `it has ${bytes.length - at} bytes, and a record has at least ${RECORD_OVERHEAD}`,
    );
  }
  return (
    RECORD_OVERHEAD + new DataView(bytes.buffer, bytes.byteOffset + at + 26, 4).getUint32(0, true)
  );
}

/** Whether `entry` was appended after an entry with the chain `previousChain`. */
export function continues(previousChain: number, entry: Pick<Entry, "bodyCrc" | "chain">): boolean {
  return crcAfter(previousChain, entry.bodyCrc) === entry.chain;
}

/**
 * Continues the CRC-32 `crc` over the four little-endian bytes of `word`. Four table look-ups cost
 * less than one call of zlib's `crc32`.
 */
function crcAfter(crc: number, word: number): number {
  let rest = ~crc ^ word;
  for (let byte = 0; byte < 4; byte++) rest = (rest >>> 8) ^ (CRC_OF_BYTE[rest & 0xff] ?? 0);
  return ~rest >>> 0;
}

function setU64(view: DataView, at: number, value: number): void {
  view.setUint32(at, value % 0x1_0000_0000, true);
  view.setUint32(at + 4, Math.floor(value / 0x1_0000_0000), true);
}

function getU64(view: DataView, at: number): number {
  const value = view.getUint32(at + 4, true) * 0x1_0000_0000 + view.getUint32(at, true);
  if (!Number.isSafeInteger(value)) throw malformed(`a number at byte ${at} is above 2^53-1`);
  return value;
}

function malformed(why: string): OracleError {
  return new OracleError("TSO_WRONG_FORMAT", `not a log record: ${why}`);
}
