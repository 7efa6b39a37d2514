/**
 * New addresses of a cluster's members, in a file beside `ENGINE`. The addresses of the members
 * stand in the log, in entries that all nodes compare, and cannot be changed there while no node
 * reaches another. The file is put over them until a newer configuration is decided.
 */
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { encodeUtf8 } from "../../base/encoding/bytes.ts";
import { OracleError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { type Disk, isErrno, type ReplacingDisk } from "../../disk/disk.ts";
import { listText } from "../forming/member-list.ts";
import type { ListedNode } from "../forming/messages.ts";

export interface NewAddresses {
  readonly clusterId: string;
  /** The newest configuration whose members have these addresses. */
  readonly version: number;
  /** All members of that configuration, ascending by id. */
  readonly list: readonly ListedNode[];
}

const NAME = "ADDRESSES";
const FORMAT = 1;
const LINE = /^(tsoracle addresses, format (\d{1,9}), (.*)), checksum ([0-9a-f]{8})\n$/;
const MEMBER = "[1-9]\\d{0,9}=[^\\s,]+";
const FIELDS = new RegExp(
  `^cluster ([0-9a-f]{32}), configuration (\\d{1,15}), members (${MEMBER}(?:,${MEMBER})*)$`,
);

/**
 * Reads the file; undefined if there is none.
 * @throws OracleError TSO_STORAGE if it is damaged, TSO_WRONG_FORMAT if it has another format.
 */
export async function readNewAddresses(
  disk: Disk,
  directory: string,
): Promise<NewAddresses | undefined> {
  const path = join(directory, NAME);
  const bytes = await disk.read(path).catch((error: unknown) => {
    if (isErrno(error, "ENOENT")) return undefined;
    throw error;
  });
  if (bytes === undefined) return undefined;
  const [, body = "", format, fields = "", sum] = LINE.exec(new TextDecoder().decode(bytes)) ?? [];
  if (sum === checksumOf(body) && Number(format) !== FORMAT)
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `${path} has format ${format}, and this release reads ${FORMAT}: ${REMEDY}`,
    );
  const [, clusterId, version, members] = FIELDS.exec(fields) ?? [];
  if (sum !== checksumOf(body) || clusterId === undefined || members === undefined)
    throw new OracleError("TSO_STORAGE", `${path} is damaged: ${REMEDY}`);
  return { clusterId, version: Number(version), list: members.split(",").map(memberOf) };
}

/**
 * As `readNewAddresses`, for a disk of this cluster; `undefined`: of none.
 * @throws OracleError TSO_WRONG_FORMAT if the file is of another cluster.
 */
export async function newAddressesIn(
  clusterId: string | undefined,
  disk: Disk,
  directory: string,
): Promise<NewAddresses | undefined> {
  const found = await readNewAddresses(disk, directory);
  if (found === undefined || found.clusterId === clusterId) return found;
  throw new OracleError(
    "TSO_WRONG_FORMAT",
    `${join(directory, NAME)} is of cluster ${found.clusterId}, and this disk belongs to ${clusterId ?? "none"}: remove the file`,
  );
}

/**
 * Replaces the file in one step: a crash leaves the old one or the new one. The caller holds the
 * lock of the directory.
 */
export async function writeNewAddresses(
  disk: ReplacingDisk,
  directory: string,
  { clusterId, version, list }: NewAddresses,
): Promise<void> {
  const path = join(directory, NAME);
  const unfinished = `${path}.tmp`; // a crash may have left one
  await disk.remove(unfinished).catch((error: unknown) => {
    if (!isErrno(error, "ENOENT")) throw error;
  });
  const body = `tsoracle addresses, format ${FORMAT}, cluster ${clusterId}, configuration ${version}, members ${listText(list)}`;
  const file = await disk.create(unfinished);
  try {
    await file.write(encodeUtf8(`${body}, checksum ${checksumOf(body)}\n`), 0);
    await file.datasync();
  } finally {
    await file.close();
  }
  await disk.rename(unfinished, path);
  await disk.syncDirectory(directory);
}

const REMEDY = "write it again with `tsoracle set-addresses`";

function checksumOf(body: string): string {
  return crc32(body).toString(16).padStart(8, "0");
}

/** Reads `ID=HOST:PORT`, as `listText` writes it. */
function memberOf(text: string): ListedNode {
  const at = text.indexOf("=");
  return { id: Number(text.slice(0, at)) as NodeId, address: text.slice(at + 1) };
}
