/** Gives a node the permit to found a cluster, for `tsoracle init --cluster`. */
import { invalidOption } from "../lib/base/errors.ts";
import { createInitialisedError, formatName } from "../lib/base/first-start.ts";
import { type Disk, listIfExists } from "../lib/disk/disk.ts";
import { nodeDisk } from "../lib/disk/node-disk.ts";
import { hasSegments } from "../lib/disk/recovery.ts";
import { guardStorage } from "../lib/disk/storage-error.ts";
import { isUnusedFileDirectory } from "../oracle/drivers/file.ts";
import { checkFinished, isLogDirectory, resolveLayout } from "../paxos/storage/directory.ts";
import { FoundingPermit } from "../paxos/storage/founding-permit.ts";
import { inspectNodeDirectory } from "../paxos/storage/offline/unformed-directory.ts";
import { checkNewDirectory } from "./new-directory.ts";

/**
 * Works before the node's first start, and while it waits. It can be repeated until the node has
 * used the permit.
 * @throws OracleError TSO_WRONG_FORMAT if the directory has data or other files; TSO_INVALID_OPTION
 * if its node has announced that it cannot found a cluster
 */
export async function initCluster(directory: string, disk: Disk = nodeDisk): Promise<void> {
  const permit = new FoundingPermit(disk, directory);
  const name = formatName(directory);
  await guardStorage(directory, () => checkFinished(disk, directory));
  if (await guardStorage(directory, () => isLogDirectory(disk, directory))) {
    const announced = await permit.readAnnouncement();
    if (announced.status !== "needs-permit" && (await hasLogFiles(disk, directory))) {
      const found = await inspectNodeDirectory(disk, directory);
      if (announced.status === "cannot-found" && found === "running") {
        throw invalidOption(
          `the node on ${name} cannot found a cluster, because ${announced.reason}. Nothing was changed`,
        );
      }
      if (found !== "unformed") throw createInitialisedError(name, "It belongs to a cluster");
    }
  } else if (
    (await hasSegments(disk, directory)) &&
    !(await isUnusedFileDirectory({ disk, directory }))
  ) {
    throw createInitialisedError(
      name,
      "It belongs to a single server, but `tsoracle init --cluster` is for a cluster node. To create a cluster from its data, start a node on a separate directory with --move-from",
    );
  } else {
    await checkNewDirectory(disk, directory);
  }
  await permit.give();
}

/** A first start may have been killed before it wrote its log. The next start would create one. */
async function hasLogFiles(disk: Disk, directory: string): Promise<boolean> {
  const { log, snapshots } = resolveLayout(directory);
  const list = (path: string) => guardStorage(directory, () => listIfExists(disk, path));
  return [...(await list(log)), ...(await list(snapshots))].length > 0;
}
