/**
 * The format of a journal's segments and frames. Numbers are little-endian. A frame starts at a
 * sector boundary and is padded to full sectors, so frames never share a sector. No byte is written
 * twice.
 *
 * The first sector of a segment, `wal-<number, 16 hex>.seg`:
 *
 *     'TWS1' u32 | crc u32 (of bytes 8..511) | format u16 | sector size u16 | 0 u32 | number u64
 *     | nonce 16 B | storageId 16 B | prevSeq u64 | prevBodyCrc u32 | 0 u32 | file size u64 | zeros
 *
 * A frame:
 *
 *     'TWF1' u32 | headCrc u32 (of bytes 8..79) | nonce 16 B (the segment's) | seq u64
 *     | syncedThrough u64 | firstSegment u64 | length u32 | bodyCrc u32 (of bytes 80..length)
 *     | prevBodyCrc u32 | zeroMapLength u32 | metaLength u32 | ops u32 | kind u8 | 3 x 0
 *     | zeroMapCrc u32
 *     | zero map | meta | operations, each after its length as u32
 *
 * The zero map marks the sectors of a frame that contain only zeros, to distinguish them from
 * sectors that were never written.
 */
import { crc32 } from "node:zlib";
import { viewOf } from "../base/encoding/byte-arrays.ts";
import { invariant } from "../base/invariant.ts";

/** The unit that a disk is assumed to write atomically, in bytes. */
export const SECTOR = 512;

export const FORMAT = 1;

const SEGMENT_MAGIC = 0x31535754; // "TWS1"
const FRAME_MAGIC = 0x31465754; // "TWF1"
const HEAD = 80;
const NONCE = 16;

/** The maximum length of a frame, in bytes. A larger length field indicates damage. */
export const FRAME_BYTES_MAX = 256 * 1024 * 1024;

export interface SegmentHeader {
  readonly number: number;
  /**
   * A random value that is repeated in every frame of this segment, so that a frame from another
   * segment embedded in a payload is not mistaken for one of this segment's frames.
   */
  readonly nonce: Uint8Array;
  /** A random ID that is generated once per directory. */
  readonly storageId: Uint8Array;
  /** The `seq` and body checksum of the last frame before this segment, or 0 in the first one. */
  readonly prevSeq: number;
  readonly prevBodyCrc: number;
  /**
   * The length of the file. It has this length before it receives its final name, so a shorter file
   * must have been truncated later.
   */
  readonly fileBytes: number;
}

/**
 * `batch` is a normal frame. `recover` is the last frame of the previous process, rewritten at
 * startup.
 */
export type FrameKind = "batch" | "recover";

export interface FrameContent {
  /** The caller's metadata. The value in the newest frame replaces all earlier values. */
  readonly meta: Uint8Array;
  /** The caller's operations, replayed in order. */
  readonly ops: readonly Uint8Array[];
}

export interface Frame extends FrameContent {
  readonly kind: FrameKind;
  readonly seq: number;
  /** The newest frame that was durable when this one was encoded. */
  readonly syncedThrough: number;
  /** The oldest segment that is still needed. */
  readonly firstSegment: number;
}

/**
 * The values that a frame must match at its position: the nonce of its segment and the body
 * checksum of the previous frame.
 */
export interface FramePlace {
  readonly nonce: Uint8Array;
  readonly prevBodyCrc: number;
}

export interface EncodedFrame {
  /** The frame, padded to full sectors. */
  readonly bytes: Uint8Array;
  readonly bodyCrc: number;
  /** Offset of the operations in `bytes`. */
  readonly opsAt: number;
}

/** The size of the length field that precedes each operation in a frame. */
export const OP_LENGTH_BYTES = 4;

/** The location of a frame's operations on disk. */
export interface FrameAddress {
  readonly segment: number;
  /** Offset of the first operation's length field in the segment's file. */
  readonly opsAt: number;
}

export function encodeSegmentHeader(header: SegmentHeader): Uint8Array {
  const sector = new Uint8Array(SECTOR);
  const view = viewOf(sector);
  view.setUint32(0, SEGMENT_MAGIC, true);
  view.setUint16(8, FORMAT, true);
  view.setUint16(10, SECTOR, true);
  setU64(view, 16, header.number);
  sector.set(header.nonce, 24);
  sector.set(header.storageId, 40);
  setU64(view, 56, header.prevSeq);
  view.setUint32(64, header.prevBodyCrc, true);
  setU64(view, 72, header.fileBytes);
  view.setUint32(4, crc32(sector.subarray(8)), true);
  return sector;
}

export type DecodedSegmentHeader = SegmentHeader | { readonly newerFormat: number } | undefined;

/** Returns undefined if the header is damaged or the file is not a segment. */
export function decodeSegmentHeader(segment: Uint8Array): DecodedSegmentHeader {
  if (segment.length < SECTOR) return undefined;
  const view = viewOf(segment);
  if (
    view.getUint32(0, true) !== SEGMENT_MAGIC ||
    view.getUint32(4, true) !== crc32(segment.subarray(8, SECTOR))
  ) {
    return undefined;
  }
  const format = view.getUint16(8, true);
  if (format > FORMAT) return { newerFormat: format };
  if (format !== FORMAT || view.getUint16(10, true) !== SECTOR) return undefined;
  return {
    number: getU64(view, 16),
    nonce: segment.subarray(24, 40),
    storageId: segment.subarray(40, 56),
    prevSeq: getU64(view, 56),
    prevBodyCrc: view.getUint32(64, true),
    fileBytes: getU64(view, 72),
  };
}

export function encodeFrame(frame: Frame, place: FramePlace): EncodedFrame {
  const opsLength = frame.ops.reduce((sum, op) => sum + 4 + op.length, 0);
  const payload = frame.meta.length + opsLength;
  // Each byte of the zero map covers seven sectors, and the map itself adds to the frame's length.
  let mapLength = 1;
  while (mapLength * 7 * SECTOR < HEAD + mapLength + payload) mapLength += 1;
  const length = HEAD + mapLength + payload;
  invariant(length <= FRAME_BYTES_MAX, "a frame fits its length field", {
    length,
    max: FRAME_BYTES_MAX,
  });

  const bytes = new Uint8Array(Math.ceil(length / SECTOR) * SECTOR);
  const view = viewOf(bytes);
  let at = HEAD + mapLength;
  bytes.set(frame.meta, at);
  at += frame.meta.length;
  const opsAt = at;
  for (const op of frame.ops) {
    view.setUint32(at, op.length, true);
    bytes.set(op, at + 4);
    at += 4 + op.length;
  }
  writeZeroMap(bytes, mapLength);

  const bodyCrc = crc32(bytes.subarray(HEAD, length));
  view.setUint32(0, FRAME_MAGIC, true);
  bytes.set(place.nonce, 8);
  setU64(view, 24, frame.seq);
  setU64(view, 32, frame.syncedThrough);
  setU64(view, 40, frame.firstSegment);
  view.setUint32(48, length, true);
  view.setUint32(52, bodyCrc, true);
  view.setUint32(56, place.prevBodyCrc, true);
  view.setUint32(60, mapLength, true);
  view.setUint32(64, frame.meta.length, true);
  view.setUint32(68, frame.ops.length, true);
  view.setUint8(72, frame.kind === "batch" ? 1 : 2);
  view.setUint32(76, crc32(bytes.subarray(HEAD, HEAD + mapLength)), true);
  view.setUint32(4, crc32(bytes.subarray(8, HEAD)), true);
  return { bytes, bodyCrc, opsAt };
}

/** The header of a frame, which has a separate checksum. */
export interface FrameHead {
  readonly kind: FrameKind;
  readonly seq: number;
  readonly syncedThrough: number;
  readonly firstSegment: number;
  readonly length: number;
  readonly bodyCrc: number;
  readonly prevBodyCrc: number;
  readonly mapLength: number;
  readonly mapCrc: number;
  readonly metaLength: number;
  readonly opCount: number;
}

/** Returns undefined if no frame of this segment begins at `at`. */
export function decodeFrameHead(
  segment: Uint8Array,
  at: number,
  nonce: Uint8Array,
): FrameHead | undefined {
  if (at + HEAD > segment.length) return undefined;
  const view = viewOf(segment);
  if (view.getUint32(at, true) !== FRAME_MAGIC) return undefined;
  if (view.getUint32(at + 4, true) !== crc32(segment.subarray(at + 8, at + HEAD))) return undefined;
  for (let i = 0; i < NONCE; i++) if (segment[at + 8 + i] !== nonce[i]) return undefined;
  return {
    kind: view.getUint8(at + 72) === 1 ? "batch" : "recover",
    seq: getU64(view, at + 24),
    syncedThrough: getU64(view, at + 32),
    firstSegment: getU64(view, at + 40),
    length: view.getUint32(at + 48, true),
    bodyCrc: view.getUint32(at + 52, true),
    prevBodyCrc: view.getUint32(at + 56, true),
    mapLength: view.getUint32(at + 60, true),
    mapCrc: view.getUint32(at + 76, true),
    metaLength: view.getUint32(at + 64, true),
    opCount: view.getUint32(at + 68, true),
  };
}

/** Returns undefined if the body is incomplete or damaged. The operations are views of `segment`. */
export function decodeFrameBody(
  segment: Uint8Array,
  at: number,
  head: FrameHead,
): FrameContent | undefined {
  if (at + head.length > segment.length) return undefined;
  if (crc32(segment.subarray(at + HEAD, at + head.length)) !== head.bodyCrc) return undefined;
  const view = viewOf(segment);
  const end = at + head.length;
  let position = at + HEAD + head.mapLength;
  if (position + head.metaLength > end) return undefined;
  // Copied, because a view would keep the entire segment in memory.
  const meta = new Uint8Array(segment.subarray(position, position + head.metaLength));
  position += head.metaLength;
  const ops: Uint8Array[] = [];
  for (let i = 0; i < head.opCount; i++) {
    if (position + 4 > end) return undefined;
    const length = view.getUint32(position, true);
    if (position + 4 + length > end) return undefined;
    ops.push(new Uint8Array(segment.buffer, segment.byteOffset + position + 4, length));
    position += 4 + length;
  }
  return { meta, ops };
}

/** Offset of the operations of a frame that begins at `at`. */
export function opsAtOf(at: number, { mapLength, metaLength }: FrameHead): number {
  return at + HEAD + mapLength + metaLength;
}

/** Length on disk of a frame with `length` bytes. */
export function paddedLength(length: number): number {
  return Math.ceil(length / SECTOR) * SECTOR;
}

/**
 * Whether a sector of the frame was never written. Such a sector is beyond the end of the file, or
 * is all zeros although the zero map does not mark it. The write was then interrupted, so no caller
 * relies on the frame.
 *
 * If every sector was written, a checksum mismatch indicates damage. So does a mismatch in the
 * checksum of the zero map, because the map cannot be trusted in that case.
 */
export function hasUnwrittenSector(segment: Uint8Array, at: number, head: FrameHead): boolean {
  if (HEAD + head.mapLength > head.length) return false; // not even a torn write has such a header
  const sectors = paddedLength(head.length) / SECTOR;
  if (at + sectors * SECTOR > segment.length) return true;
  const isUnwritten = (sector: number): boolean =>
    isZero(segment, at + sector * SECTOR, at + (sector + 1) * SECTOR);
  const firstAfterMap = Math.ceil((HEAD + head.mapLength) / SECTOR);
  for (let i = 1; i < firstAfterMap; i++) if (isUnwritten(i)) return true;
  const map = segment.subarray(at + HEAD, at + HEAD + head.mapLength);
  if (crc32(map) !== head.mapCrc) return false;
  for (let i = firstAfterMap; i < sectors; i++) {
    const zeroOnPurpose = ((map[Math.floor(i / 7)] ?? 0) & (1 << (i % 7))) !== 0;
    if (!zeroOnPurpose && isUnwritten(i)) return true;
  }
  return false;
}

export function isZero(bytes: Uint8Array, from: number, to: number): boolean {
  for (let i = from; i < to; i++) if (bytes[i] !== 0) return false;
  return true;
}

/**
 * Writes the frame's zero map: bit i is set if sector i contains only zeros. Each byte holds seven
 * such bits, and its eighth bit is always set, so that no written sector of the map is all zeros.
 */
function writeZeroMap(bytes: Uint8Array, mapLength: number): void {
  const firstAfterMap = Math.ceil((HEAD + mapLength) / SECTOR);
  bytes.fill(0x80, HEAD, HEAD + mapLength);
  for (let i = firstAfterMap; i < bytes.length / SECTOR; i++) {
    if (!isZero(bytes, i * SECTOR, (i + 1) * SECTOR)) continue;
    const at = HEAD + Math.floor(i / 7);
    bytes[at] = (bytes[at] ?? 0) | (1 << (i % 7));
  }
}

function setU64(view: DataView, at: number, value: number): void {
  invariant(
    Number.isSafeInteger(value) && value >= 0,
    "a counter on disk is a non-negative safe integer",
    {
      value,
    },
  );
  view.setBigUint64(at, BigInt(value), true);
}

function getU64(view: DataView, at: number): number {
  return Number(view.getBigUint64(at, true));
}
