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

export function encodeRecord({ items, ...meta }: ArchiveRecord): Uint8Array {
  const unused = { kind: "batch", seq: 0, syncedThrough: 0, firstSegment: 0 } as const;
  const frame = { ...unused, meta: metaCodec.encode(meta), ops: items };
  return encodeFrame(frame, { nonce: NONCE, prevBodyCrc: 0 }).bytes;
}

/** @throws OracleError TSO_WRONG_FORMAT for damage that an interrupted write cannot explain */
export function decodeSegment(
  path: string,
  bytes: Uint8Array,
): { readonly records: readonly ArchiveRecord[]; readonly tornBytes: number } {
  const records: ArchiveRecord[] = [];
  for (let at = 0; at < bytes.length; ) {
    const head = decodeFrameHead(bytes, at, NONCE);
    const body = head && decodeFrameBody(bytes, at, head);
    if (head === undefined || body === undefined) {
      if (isTornTail(bytes.subarray(at))) return { records, tornBytes: bytes.length - at };
      throw new OracleError("TSO_WRONG_FORMAT", `${path} is damaged in the record at byte ${at}`);
    }
    records.push({ ...metaCodec.decode(body.meta), items: body.ops });
    at += paddedLength(head.length);
  }
  return { records, tornBytes: 0 };
}

/** Yields the items of every intact record, including those that follow damage. */
export function* salvageItems(bytes: Uint8Array): Generator<Uint8Array> {
  for (let at = 0; at < bytes.length; ) {
    const head = decodeFrameHead(bytes, at, NONCE);
    if (head !== undefined) yield* decodeFrameBody(bytes, at, head)?.ops ?? [];
    at += head === undefined ? SECTOR : paddedLength(head.length);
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
