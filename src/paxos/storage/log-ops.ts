/**
 * The encoding of a batch's operations in a journal frame, little-endian:
 *
 * - truncate: `1 u8 | 0 x 7 | from u64 | last u64`
 * - append: `2 u8 | 0 x 3 | count u32 | records`
 * - install, which begins the log after a snapshot: `3 u8 | keepTail u8 | prio u16 | node u32 |
 *   slot u64 | round u64 | chain u32`
 *
 * Compaction needs no operation, because the image in each frame records where the log begins.
 * Records are encoded as on the wire, and each can be read from the disk separately.
 */
import { OracleError } from "../../lib/base/errors.ts";
import { type NodeId, slot } from "../../lib/base/ids.ts";
import { unreachable } from "../../lib/base/invariant.ts";
import { type FrameAddress, OP_LENGTH_BYTES } from "../../lib/disk/frame.ts";
import { decodeEntry, type Entry, recordLength } from "../core/model/entry.ts";
import type { PersistOp } from "../core/model/image.ts";

const TRUNCATE = 1;
const APPEND = 2;
const INSTALL = 3;
const TRUNCATE_BYTES = 24;
const INSTALL_BYTES = 28;

/** The offset of the first record in an append. */
const RECORDS_AT = 8;

export function encodeOp(op: PersistOp): Uint8Array {
  switch (op.type) {
    case "truncate": {
      const bytes = new Uint8Array(TRUNCATE_BYTES);
      const view = new DataView(bytes.buffer);
      bytes[0] = TRUNCATE;
      view.setBigUint64(8, BigInt(op.from), true);
      view.setBigUint64(16, BigInt(op.last), true);
      return bytes;
    }
    case "append": {
      const bytes = new Uint8Array(
        op.entries.reduce((sum, { record }) => sum + record.length, RECORDS_AT),
      );
      bytes[0] = APPEND;
      new DataView(bytes.buffer).setUint32(4, op.entries.length, true);
      let at = RECORDS_AT;
      for (const { record } of op.entries) {
        bytes.set(record, at);
        at += record.length;
      }
      return bytes;
    }
    case "install": {
      const { slot: at, origin, chain } = op.point;
      const bytes = new Uint8Array(INSTALL_BYTES);
      const view = new DataView(bytes.buffer);
      bytes[0] = INSTALL;
      bytes[1] = op.keepTail ? 1 : 0;
      view.setUint16(2, origin.prio, true);
      view.setUint32(4, origin.node, true);
      view.setBigUint64(8, BigInt(at), true);
      view.setBigUint64(16, BigInt(origin.round), true);
      view.setUint32(24, chain, true);
      return bytes;
    }
    default:
      return unreachable(op);
  }
}

/**
 * @returns an operation whose entries are views into `bytes`.
 * @throws OracleError TSO_WRONG_FORMAT
 */
export function decodeOp(bytes: Uint8Array): PersistOp {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (bytes[0] === TRUNCATE && bytes.length === TRUNCATE_BYTES) {
    return {
      type: "truncate",
      from: slot(readSafeInteger(view, 8)),
      last: slot(readSafeInteger(view, 16)),
    };
  }
  if (bytes[0] === INSTALL && bytes.length === INSTALL_BYTES && (bytes[1] ?? 2) <= 1) {
    const origin = {
      round: readSafeInteger(view, 16),
      prio: view.getUint16(2, true),
      node: view.getUint32(4, true) as NodeId,
    };
    return {
      type: "install",
      point: {
        slot: slot(readSafeInteger(view, 8)),
        origin,
        chain: view.getUint32(24, true),
      },
      keepTail: bytes[1] === 1,
    };
  }
  if (bytes[0] !== APPEND || bytes.length < RECORDS_AT) {
    throw new OracleError("TSO_WRONG_FORMAT", "unknown or malformed log operation");
  }
  const count = view.getUint32(4, true);
  const entries = decodeRecords(bytes, RECORDS_AT);
  if (entries.length !== count) {
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `an append operation has ${entries.length} records, but its header specifies ${count}`,
    );
  }
  return { type: "append", entries };
}

/** The position of an operation's first record on disk. It is meaningful only for an append. */
export interface OpAddress {
  readonly segment: number;
  readonly recordsAt: number;
}

/** The addresses of a frame's operations. */
export function locateOps(
  ops: readonly Uint8Array[],
  { segment, opsAt }: FrameAddress,
): readonly OpAddress[] {
  let at = opsAt;
  return ops.map((op) => {
    const recordsAt = at + OP_LENGTH_BYTES + RECORDS_AT;
    at += OP_LENGTH_BYTES + op.length;
    return { segment, recordsAt };
  });
}

/**
 * Decodes all records from `at` to the end, as views into `bytes`.
 * @throws OracleError TSO_WRONG_FORMAT
 */
function decodeRecords(bytes: Uint8Array, at: number): readonly Entry[] {
  const entries: Entry[] = [];
  while (at < bytes.length) {
    const length = recordLength(bytes, at);
    entries.push(decodeEntry(bytes.subarray(at, at + length)));
    at += length;
  }
  return entries;
}

function readSafeInteger(view: DataView, at: number): number {
  const value = Number(view.getBigUint64(at, true));
  if (Number.isSafeInteger(value)) return value;
  throw new OracleError(
    "TSO_WRONG_FORMAT",
    `a log operation has the value ${value} at byte ${at}, above the limit of 2^53-1`,
  );
}
