/** Creates the directory of a single server, for `tsoracle init`. */
import { createInitialisedError, formatName } from "../../lib/base/first-start.ts";
import { listIfExists } from "../../lib/disk/disk.ts";
import { WAITING } from "../../lib/disk/foreign-files.ts";
import { nodeDisk } from "../../lib/disk/node-disk.ts";
import { hasSegments } from "../../lib/disk/recovery.ts";
import { guardStorage } from "../../lib/disk/storage-error.ts";
import { initFileDirectory } from "../../oracle/drivers/file.ts";
import { checkFinished, ENGINE } from "../../paxos/storage/directory.ts";
import { adoptTrial } from "./default-directory.ts";

interface Options {
  readonly seedPhysicalMs: number;
  /** Whether a trial of `serve file` may have created the directory. */
  readonly isDefault: boolean;
}

/** @throws OracleError TSO_WRONG_FORMAT if the directory has data, or is that of a cluster node */
export async function initDirectory(
  directory: string,
  { seedPhysicalMs, isDefault }: Options,
): Promise<void> {
  const name = formatName(directory);
  await guardStorage(directory, () => checkFinished(nodeDisk, directory));
  const names = await guardStorage(directory, () => listIfExists(nodeDisk, directory));
  if (names.includes(ENGINE) && !names.includes(WAITING)) {
    throw createInitialisedError(
      name,
      "It belongs to a cluster node or an application, and a single server needs a separate directory",
    );
  }
  if (!(await hasSegments(nodeDisk, directory))) {
    return initFileDirectory({ directory, seedPhysicalMs });
  }
  if (isDefault && seedPhysicalMs === 0 && (await adoptTrial(directory))) return;
  throw createInitialisedError(name);
}
