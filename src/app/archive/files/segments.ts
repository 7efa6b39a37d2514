/**
 * The files of one machine's archive. A segment is a series of the journal's frames, each of which
 * is flushed before the next is written. A frame has consecutive items of the feed.
 */
import { join } from "node:path";
import { createCodec, record, whole } from "../../../lib/base/encoding/shape.ts";
import { OracleError } from "../../../lib/base/errors.ts";
import { type Disk, isErrno, listIfExists } from "../../../lib/disk/disk.ts";
import {
  decodeFrameBody,
  decodeFrameHead,
  encodeFrame,
  type FrameContent,
  type FrameHead,
  hasUnwrittenSector,
  isZero,
  paddedLength,
  SECTOR,
} from "../../../lib/disk/frame.ts";
import { cursorShape } from "../../../machine/attribution.ts";
import type { Cursor } from "../../../machine/feed.ts";

export interface ArchiveRecord {
  /** Identifies the feed. */
  readonly seed: number;
  /** The cursor that precedes the first item. */
  readonly after: Cursor;
  readonly items: readonly Uint8Array[];
  /** The records of `node.archive`, and those of releases through 0.11.0, have no mark. */
  readonly mark?: FlushMark | undefined;
}

/**
 * Names the flush that has written a record. A flush ends all feeds at one log entry, so a reader
 * can tell a machine that was idle from one whose records are missing.
 */
export interface FlushMark {
  /** The sum of the positions at which the flush ends all feeds. It rises along the log. */
  readonly changes: number;
  /** The result of `hashScope`. */
  readonly scope: number;
}

/** An intact record, and the bytes of its segment that it occupies. */
export interface FoundRecord {
  readonly record: ArchiveRecord;
  readonly from: number;
  readonly before: number;
}

export interface Segment {
  readonly path: string;
  readonly serial: number;
  /** The position that precedes the first item. */
  readonly after: number;
}

/** A segment, and how much of it is durable. */
export interface SegmentFile {
  readonly name: string;
  readonly bytes: number;
}

const NONCE = Buffer.from("tsoracle-archive");
export const seedShape = whole(2 ** 32 - 1);
const metaCodec = createCodec(
  "a record of an archive",
  1,
  record({ seed: seedShape, after: cursorShape }),
);

export function formatSegmentName(serial: number, { position }: Cursor): string {
  return `${String(serial).padStart(10, "0")}-${String(position).padStart(15, "0")}.changes`;
}

/** Returns the segments, oldest first. */
export async function listSegments(disk: Disk, directory: string): Promise<readonly Segment[]> {
  const names = await listIfExists(disk, directory);
  return names.flatMap((name) => parseSegmentName(directory, name) ?? []);
}

/** Returns undefined if `name` is not that of a segment. */
export function parseSegmentName(directory: string, name: string): Segment | undefined {
  const [, serial, after] = /^(\d{10})-(\d{15})\.changes$/.exec(name) ?? [];
  if (serial === undefined) return undefined;
  return { path: join(directory, name), serial: Number(serial), after: Number(after) };
}

/** The mark is stored in two fields of the frame's head, which earlier releases ignore. */
export function encodeRecord({ items, mark, ...meta }: ArchiveRecord): Uint8Array {
  const head = { seq: mark?.changes ?? 0, syncedThrough: mark?.scope ?? 0, firstSegment: 0 };
  const frame = { ...head, kind: "batch", meta: metaCodec.encode(meta), ops: items } as const;
  return encodeFrame(frame, { nonce: NONCE, prevBodyCrc: 0 }).bytes;
}

function decodeRecord({ seq, syncedThrough }: FrameHead, body: FrameContent): ArchiveRecord {
  const decoded = { ...metaCodec.decode(body.meta), items: body.ops };
  if (syncedThrough === 0) return decoded;
  return { ...decoded, mark: { changes: seq, scope: syncedThrough } };
}

/** @throws OracleError TSO_WRONG_FORMAT for damage that an interrupted write cannot explain */
export function decodeSegment(
  path: string,
  bytes: Uint8Array,
): { readonly records: readonly ArchiveRecord[]; readonly tornBytes: number } {
  const records: ArchiveRecord[] = [];
  for (let at = 0; at < bytes.length;) {
    const head = decodeFrameHead(bytes, at, NONCE);
    const body = head && decodeFrameBody(bytes, at, head);
    if (head === undefined || body === undefined) {
      if (isTornTail(bytes.subarray(at))) return { records, tornBytes: bytes.length - at };
      throw new OracleError("TSO_WRONG_FORMAT", `${path} is damaged in the record at byte ${at}`);
    }
    records.push(decodeRecord(head, body));
    at += paddedLength(head.length);
  }
  return { records, tornBytes: 0 };
}

/** Yields the items of every intact record, including those that follow damage. */
export function* salvageItems(bytes: Uint8Array): Generator<Uint8Array> {
  for (const { record } of salvageRecords(bytes)) yield* record.items;
}

/** Yields every intact record, including those that follow damage. */
export function* salvageRecords(bytes: Uint8Array): Generator<FoundRecord> {
  for (let at = 0; at < bytes.length;) {
    const from = at;
    const head = decodeFrameHead(bytes, from, NONCE);
    const body = head && decodeFrameBody(bytes, from, head);
    at += head === undefined ? SECTOR : paddedLength(head.length);
    if (head === undefined || body === undefined) continue;
    yield { record: decodeRecord(head, body), from, before: Math.min(at, bytes.length) };
  }
}

function isTornTail(tail: Uint8Array): boolean {
  const head = decodeFrameHead(tail, 0, NONCE);
  if (head !== undefined) {
    return tail.length <= paddedLength(head.length) && hasUnwrittenSector(tail, 0, head);
  }
  for (let at = SECTOR; at < tail.length; at += SECTOR) {
    if (decodeFrameHead(tail, at, NONCE) !== undefined) return false;
  }
  return tail.length < SECTOR || isZero(tail, 0, SECTOR);
}

/** Whether the file exists, and has at least `bytes` bytes. */
export async function hasSize(disk: Disk, path: string, bytes: number): Promise<boolean> {
  try {
    return (await disk.readPart(path, bytes - 1, 1)).length === 1;
  } catch (error) {
    if (isErrno(error, "ENOENT")) return false;
    throw error;
  }
}
