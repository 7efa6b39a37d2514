/** Finds the snapshots in a directory and verifies them. See `snapshot-files.ts`. */
import { createHash } from "node:crypto";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { type Codec, createCodec } from "../../lib/base/encoding/shape.ts";
import { type Disk, isErrno, listIfExists } from "../../lib/disk/disk.ts";
import { type SnapshotMeta, snapshotMetaShape } from "../core/model/snapshot.ts";

const metaCodec: Codec<SnapshotMeta> = createCodec(
  "a snapshot's description",
  1,
  snapshotMetaShape,
);

const META_NAME = /^([0-9a-f]{32})\.meta$/;
const OUR_NAME = /^[0-9a-f]{32}\.(data|meta|meta\.tmp)$/;
const READ_BYTES = 1024 * 1024;

/** Called while a snapshot is verified, with the number of bytes read so far and its total size. */
export type Progress = (bytes: number, total: number) => void;

interface FoundMetas {
  readonly usable: readonly SnapshotMeta[];
  readonly unusable: readonly string[];
  /** The ids of the unusable snapshots whose `.meta` file the disk cannot read. */
  readonly unreadable: readonly string[];
  /** Files of snapshots that are damaged, or were not finished. */
  readonly leftovers: readonly string[];
}

export async function readMetas(disk: Disk, directory: string): Promise<FoundMetas> {
  const names = await listIfExists(disk, directory);
  const usable: SnapshotMeta[] = [];
  const unusable: string[] = [];
  const unreadable: string[] = [];
  const kept = new Set<string>();
  for (const name of names) {
    const id = META_NAME.exec(name)?.[1];
    if (id === undefined) continue;
    const bytes = await unlessUnreadable(disk.read(join(directory, name)));
    if (bytes === undefined) {
      unusable.push(`${join(directory, name)}: ${UNREADABLE}`);
      unreadable.push(id);
      kept.add(name).add(`${id}.data`);
      continue;
    }
    const meta = readMeta(bytes);
    if (meta?.id !== id) {
      unusable.push(`${join(directory, name)}: it is damaged`);
    } else if (!names.includes(`${id}.data`)) {
      unusable.push(`${dataPath(directory, id)}: it is missing`);
    } else {
      usable.push(meta);
      kept.add(name).add(`${id}.data`);
    }
  }
  return {
    usable: usable.sort((a, b) => a.slot - b.slot),
    unusable,
    unreadable,
    leftovers: names.filter((name) => OUR_NAME.test(name) && !kept.has(name)),
  };
}

export const UNREADABLE = "the disk cannot read it (EIO)";

/** @returns undefined if the disk cannot read a sector (EIO). Other errors are rethrown. */
export async function unlessUnreadable<T>(read: Promise<T>): Promise<T | undefined> {
  try {
    return await read;
  } catch (error) {
    if (isErrno(error, "EIO")) return undefined;
    throw error;
  }
}

export function encodeMeta(meta: SnapshotMeta): Uint8Array {
  const encoded = metaCodec.encode(meta);
  const bytes = new Uint8Array(4 + encoded.length);
  new DataView(bytes.buffer).setUint32(0, crc32(encoded), true);
  bytes.set(encoded, 4);
  return bytes;
}

/** @returns undefined if the checksum does not match. @throws OracleError TSO_WRONG_FORMAT */
export function readMeta(bytes: Uint8Array): SnapshotMeta | undefined {
  if (bytes.length < 4) return undefined;
  const encoded = bytes.subarray(4);
  if (new DataView(bytes.buffer, bytes.byteOffset).getUint32(0, true) !== crc32(encoded)) {
    return undefined;
  }
  return metaCodec.decode(encoded);
}

export async function hashFile(
  disk: Disk,
  path: string,
  bytes: number,
  onProgress?: Progress,
): Promise<string> {
  const hash = createHash("sha256");
  for (let at = 0; at < bytes; at += READ_BYTES) {
    hash.update(await disk.readPart(path, at, Math.min(READ_BYTES, bytes - at)));
    onProgress?.(Math.min(bytes, at + READ_BYTES), bytes);
  }
  return hash.digest("hex");
}

export function dataPath(directory: string, id: string): string {
  return join(directory, `${id}.data`);
}

export function metaPath(directory: string, id: string): string {
  return join(directory, `${id}.meta`);
}
