/**
 * Records that a single server's data was moved to the first node of a cluster. The old directory
 * stores the record under a name that makes every release reject the directory. The new directory
 * stores it too, so that an interrupted move can be recognized.
 */
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { encodeUtf8 } from "../../lib/base/encoding/bytes.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { type Disk, isErrno, removeIfExists } from "../../lib/disk/disk.ts";
import { storageError } from "../../lib/disk/storage-error.ts";

export interface Move {
  /** The ID of the new cluster: 128 random bits in hex, generated for this move. */
  readonly clusterId: string;
  /** The first node of that cluster. */
  readonly node: number;
  /** The absolute source and destination paths at the time of the move. */
  readonly from: string;
  readonly to: string;
}

/** The file name of a record, and its temporary name while it is being written. */
export interface MovePlace {
  readonly name: string;
  readonly unfinished: string;
}

/**
 * The record in the old directory. A release that does not know this name rejects it as a foreign
 * file. The temporary name is that of a segment that no journal uses, so every release deletes it
 * and starts normally.
 */
export const MOVED_TO: MovePlace = {
  name: "MOVED-TO-CLUSTER",
  unfinished: `wal-${"0".repeat(16)}.tmp`,
};

const FORMAT = 1;
const LINE = /^(tsoracle moved, format (\d{1,9}), (.*)), checksum ([0-9a-f]{8})\n$/;
const TEXT = '("(?:[^"\\\\]|\\\\.)*")';
const FIELDS = new RegExp(`^cluster ([0-9a-f]{32}), node (\\d{1,10}), from ${TEXT}, to ${TEXT}$`);

/**
 * Reads a move record, or returns `undefined` if there is none.
 * @throws OracleError TSO_STORAGE if the record is damaged; TSO_WRONG_FORMAT if its format is not
 * supported.
 */
export async function readMove(
  disk: Disk,
  directory: string,
  { name }: MovePlace,
): Promise<Move | undefined> {
  const path = join(directory, name);
  const bytes = await disk.read(path).catch((error: unknown) => {
    if (isErrno(error, "ENOENT")) return undefined;
    throw storageError(directory, error);
  });
  if (bytes === undefined) return undefined;
  const damage = new OracleError(
    "TSO_STORAGE",
    `${path} is damaged. It recorded the cluster node to which this single server's data was moved: start that node without --move-from`,
  );
  const [, body = "", format, fields = "", sum] = LINE.exec(new TextDecoder().decode(bytes)) ?? [];
  if (sum !== checksumOf(body)) throw damage;
  const [, clusterId, node, from, to] = FIELDS.exec(fields) ?? [];
  if (Number(format) !== FORMAT || clusterId === undefined) {
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `${path} has format ${format}, but this release reads only format ${FORMAT}`,
    );
  }
  try {
    return { clusterId, node: Number(node), from: parsed(from), to: parsed(to) };
  } catch {
    throw damage; // a path is not valid JSON
  }
}

/** Writes a move record durably and atomically. The caller must hold the directory lock. */
export async function writeMove(
  disk: Disk,
  directory: string,
  { name, unfinished }: MovePlace,
  { clusterId, node, from, to }: Move,
): Promise<void> {
  const temporary = join(directory, unfinished);
  await removeIfExists(disk, temporary);
  const body =
    `tsoracle moved, format ${FORMAT}, cluster ${clusterId}, node ${node}, ` +
    `from ${JSON.stringify(from)}, to ${JSON.stringify(to)}`;
  const file = await disk.create(temporary);
  try {
    await file.write(encodeUtf8(`${body}, checksum ${checksumOf(body)}\n`), 0);
    await file.datasync();
  } finally {
    await file.close();
  }
  await disk.link(temporary, join(directory, name));
  await disk.syncDirectory(directory);
  await disk.remove(temporary);
}

/** @throws OracleError TSO_WRONG_FORMAT if the data of this directory was moved to a cluster */
export async function refuseMoved(disk: Disk, directory: string): Promise<void> {
  const move = await readMove(disk, directory, MOVED_TO);
  if (move === undefined) return;
  const { to, node, clusterId } = move;
  throw new OracleError(
    "TSO_WRONG_FORMAT",
    `the data in ${directory} was moved to ${to}, the directory of node ${node} of cluster ${clusterId}: ` +
      "start that node with `tsoracle serve paxos`. This directory would grant values twice",
  );
}

function checksumOf(body: string): string {
  return crc32(body).toString(16).padStart(8, "0");
}

function parsed(text = '""'): string {
  return String(JSON.parse(text));
}
