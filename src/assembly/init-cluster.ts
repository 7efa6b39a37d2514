/** Gives a node the permit to found a cluster, for `tsoracle init --cluster`. */
import { invalidOption, OracleError } from "../lib/base/errors.ts";
import { formatName } from "../lib/base/first-start.ts";
import { nodeDisk } from "../lib/disk/node-disk.ts";
import { guardStorage } from "../lib/disk/storage-error.ts";
import { checkFinished, isLogDirectory } from "../paxos/storage/directory.ts";
import { FoundingPermit } from "../paxos/storage/founding-permit.ts";
import { withStoppedLog } from "../paxos/storage/offline/stopped-log.ts";
import { checkNewDirectory } from "./new-directory.ts";

/**
 * Works before the node's first start, and while it waits. It can be repeated until the node has
 * used the permit.
 * @throws OracleError TSO_WRONG_FORMAT if the directory has data or other files; TSO_INVALID_OPTION
 * if its node has announced that it cannot found a cluster
 */
export async function initCluster(directory: string): Promise<void> {
  const permit = new FoundingPermit(nodeDisk, directory);
  const name = formatName(directory);
  await guardStorage(directory, () => checkFinished(nodeDisk, directory));
  if (await guardStorage(directory, () => isLogDirectory(nodeDisk, directory))) {
    const announced = await permit.readAnnouncement();
    if (announced.status !== "needs-permit") {
      const found = await inspect(directory);
      if (announced.status === "cannot-found" && found === "running") {
        throw invalidOption(
          `the node on ${name} cannot found a cluster, because ${announced.reason}. Nothing was changed`,
        );
      }
      if (found !== "no-data") {
        throw new OracleError(
          "TSO_WRONG_FORMAT",
          `${name} already belongs to a cluster, and needs no \`tsoracle init\`. Nothing was changed`,
        );
      }
    }
  } else {
    await checkNewDirectory(nodeDisk, directory);
  }
  await permit.give();
}

async function inspect(directory: string): Promise<"running" | "no-data" | "data"> {
  try {
    return await withStoppedLog(
      directory,
      () => undefined,
      async ({ founding }) => (founding.type === "unformed" ? "no-data" : "data"),
    );
  } catch (error) {
    if (error instanceof OracleError && error.code === "TSO_LOCKED") return "running";
    throw error;
  }
}
