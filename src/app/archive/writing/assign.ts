/**
 * Records an operator's decision about which cluster continues an archive.
 *
 * A marker needs no port, so it also serves a single embedded node.
 */
import { join } from "node:path";
import { OracleError } from "../../../lib/base/errors.ts";
import type { Disk } from "../../../lib/disk/disk.ts";
import { listBases } from "../files/base-list.ts";
import { BASES_FOLDER, type Base } from "../files/bases.ts";
import { writeAssignment } from "../files/markers.ts";

/**
 * Lets a cluster continue after the newest base, which it returns, and accept its open losses. No
 * base is changed.
 * @throws OracleError TSO_LOCKED while another cluster writes to it, or TSO_INVALID_ARGUMENT
 */
export async function assignArchive(disk: Disk, root: string, clusterId: string): Promise<Base> {
  if (!/^[\da-f]{32}$/.test(clusterId)) {
    throw new OracleError(
      "TSO_INVALID_ARGUMENT",
      `the cluster is ${JSON.stringify(clusterId.slice(0, 80))}, but must be the 32 hexadecimal digits from the node's problem`,
    );
  }
  const newest = (await listBases(disk, root)).bases.at(-1);
  if (newest === undefined) {
    throw new OracleError("TSO_INVALID_ARGUMENT", `${root} has no base backup: check the path`);
  }
  // A cluster's own node may be writing, because any member can accept a loss.
  const isOwn = newest.clusterId === clusterId;
  const lock = isOwn ? undefined : await disk.lock(join(root, BASES_FOLDER));
  try {
    await writeAssignment(disk, root, { clusterId, serial: newest.serial });
    return newest;
  } finally {
    await lock?.release();
  }
}
