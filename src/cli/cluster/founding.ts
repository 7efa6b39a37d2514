/**
 * Only the first run of `tsoracle cluster` may found a cluster. It gives node 1 the permit before it
 * writes anything else, so an interrupted run leaves the permit, and no later run needs to give one.
 */
import { join } from "node:path";
import { formatName, NoData } from "../../lib/base/first-start.ts";
import { quoteForShell } from "../../lib/base/shell.ts";
import { listIfExists } from "../../lib/disk/disk.ts";
import { NEW_CLUSTER, WAITING } from "../../lib/disk/foreign-files.ts";
import { nodeDisk } from "../../lib/disk/node-disk.ts";
import { guardStorage } from "../../lib/disk/storage-error.ts";
import { ENGINE } from "../../paxos/storage/directory.ts";
import { FoundingPermit } from "../../paxos/storage/founding-permit.ts";

const FOUNDER = "1";
const NODES = [FOUNDER, "2", "3"];

/** Whether `names`, the files of the directory, include nothing that follows the permit. */
export async function isFirstRun(directory: string, names: readonly string[]): Promise<boolean> {
  if (names.some((name) => name !== FOUNDER)) return false;
  return (await listNode(directory, FOUNDER)).every((name) => name === NEW_CLUSTER);
}

export async function permitFounding(directory: string): Promise<void> {
  await guardStorage(directory, () => nodeDisk.makeDirectory(directory));
  await new FoundingPermit(nodeDisk, join(directory, FOUNDER)).give();
}

/** @throws NoData if no node has data or the permit, because all three would wait forever */
export async function checkNodeData(directory: string): Promise<void> {
  if ((await listNode(directory, FOUNDER)).includes(NEW_CLUSTER)) return;
  for (const node of NODES) {
    const names = await listNode(directory, node);
    if (names.includes(ENGINE) && !names.includes(WAITING)) return;
  }
  throw new NoData(
    "TSO_WRONG_FORMAT",
    `${formatName(directory)} has no data, although a cluster has run in it: restore its directories ${NODES.join(", ")}. Only for a new oracle, whose sequences start at 0, run \`tsoracle init --cluster --data-dir ${quoteForShell(join(directory, FOUNDER))}\``,
  );
}

function listNode(directory: string, node: string): Promise<readonly string[]> {
  return listIfExists(nodeDisk, join(directory, node));
}
