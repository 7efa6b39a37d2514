/**
 * Stores new addresses for a cluster's members in a file next to `ENGINE`. Member addresses are
 * normally stored in log entries, which must be identical on all nodes and cannot be changed while
 * the nodes cannot reach each other. This file overrides them until a newer configuration is
 * decided.
 */
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { encodeUtf8 } from "../../lib/base/encoding/bytes.ts";
import { OracleError } from "../../lib/base/errors.ts";
import type { NodeId } from "../../lib/base/ids.ts";
import { type Disk, isErrno, type ReplacingDisk } from "../../lib/disk/disk.ts";
import { formatPeerList } from "../forming/member-list.ts";
import type { ListedNode } from "../forming/messages.ts";

/** Member addresses set by `tsoracle set-addresses`, which override those in the log. */
export interface NewAddresses {
  readonly clusterId: string;
  /** The version of the newest configuration to which these addresses apply. */
  readonly version: number;
  /** All members of that configuration, sorted by id. */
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
 * Reads the file, or returns undefined if it does not exist.
 * @throws OracleError TSO_STORAGE if it is damaged; TSO_WRONG_FORMAT if it has another format.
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
  if (sum === checksumOf(body) && Number(format) !== FORMAT) {
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `${path} has format ${format}, but this release reads format ${FORMAT}: ${REMEDY}`,
    );
  }
  const [, clusterId, version, members] = FIELDS.exec(fields) ?? [];
  if (sum !== checksumOf(body) || clusterId === undefined || members === undefined) {
    throw new OracleError("TSO_STORAGE", `${path} is damaged: ${REMEDY}`);
  }
  return { clusterId, version: Number(version), list: members.split(",").map(parseMember) };
}

/**
 * Like `readNewAddresses`, but also checks that the file belongs to the disk's cluster.
 * @param clusterId undefined if the disk belongs to no cluster.
 * @throws OracleError TSO_WRONG_FORMAT if the file belongs to another cluster.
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
    `${join(directory, NAME)} belongs to cluster ${found.clusterId}, but this disk's cluster is ${clusterId ?? "none"}: remove the file`,
  );
}

/** Replaces the file atomically. The caller must hold the directory lock. */
export async function writeNewAddresses(
  disk: ReplacingDisk,
  directory: string,
  { clusterId, version, list }: NewAddresses,
): Promise<void> {
  const path = join(directory, NAME);
  const unfinished = `${path}.tmp`; // a crash may have left this file behind
  await disk.remove(unfinished).catch((error: unknown) => {
    if (!isErrno(error, "ENOENT")) throw error;
  });
  const body = `tsoracle addresses, format ${FORMAT}, cluster ${clusterId}, configuration ${version}, members ${formatPeerList(list)}`;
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

/** Parses `ID=HOST:PORT`, as written by `formatPeerList`. */
function parseMember(text: string): ListedNode {
  const at = text.indexOf("=");
  return { id: Number(text.slice(0, at)) as NodeId, address: text.slice(at + 1) };
}
