/**
 * Writes new addresses of the members beside a stopped node's log, for `tsoracle set-addresses`.
 * Votes are counted by disk, so a wrong address costs a connection, and never splits a cluster. A
 * second running copy of a disk can: so nothing is written while one answers.
 */

import { EXIT, ExitError, usageError } from "../base/exit-codes.ts";
import type { NodeId } from "../base/ids.ts";
import { nodeDisk } from "../disk/node-disk.ts";
import { listOf, listText } from "../paxos/forming/member-list.ts";
import type { ListedNode } from "../paxos/forming/messages.ts";
import { FIRST_VERSION } from "../paxos/node/member-addresses.ts";
import type { StoppedLog } from "../paxos/storage/log-storage.ts";
import { readNewAddresses, writeNewAddresses } from "../paxos/storage/new-addresses.ts";
import { withStoppedLog } from "../paxos/storage/offline/stopped-log.ts";
import { whoListens } from "../paxos/transport/outside.ts";
import { type ProbeOptions, unknownListener } from "./probe.ts";
import type { Reporter } from "./reporter.ts";

export interface SetAddressesOptions extends ProbeOptions {
  readonly dataDir: string;
  /** Reads the new addresses of all members, ascending by id. `node` must be among them. */
  readonly readList: (node: NodeId) => readonly ListedNode[];
  readonly reporter: Reporter;
}

/**
 * @throws ExitError if the list does not name exactly the members, or another process may be
 * running on a copy of this disk. Nothing is changed then.
 */
export async function setAddresses(options: SetAddressesOptions): Promise<{
  readonly node: number;
  readonly clusterId: string;
  readonly version: number;
  readonly members: string;
}> {
  const { dataDir, readList, reporter } = options;
  const progress = reporter.progress("reading snapshots");
  return withStoppedLog(dataDir, progress.update, async (stopped) => {
    progress.end();
    const { node, founding, image } = stopped;
    const configuration = image?.configuration;
    if (founding.type === "unformed")
      throw usageError(
        `${dataDir} belongs to no cluster yet: start the node with the new list in --peers`,
      );
    const list = readList(node);
    const stored = configuration?.members ?? listOf(founding.charter);
    checkMembers(list, stored);
    // a damaged file is replaced
    const earlier = await readNewAddresses(nodeDisk, dataDir).catch(() => undefined);
    const lists = [stored, earlier?.list ?? [], list];
    const own = lists.flat().filter(({ id, address }) => id === node && address !== "");
    await refuseCopy(
      options,
      stopped,
      own.map(({ address }) => address),
    );
    const { clusterId } = founding.charter;
    const version = configuration?.version ?? FIRST_VERSION;
    await writeNewAddresses(nodeDisk, dataDir, { clusterId, version, list });
    return { node, clusterId, version, members: listText(list) };
  });
}

function checkMembers(list: readonly ListedNode[], members: readonly ListedNode[]): void {
  const ids = (nodes: readonly ListedNode[]): string => nodes.map(({ id }) => id).join(", ");
  if (ids(list) !== ids(members))
    throw usageError(
      `--peers has nodes ${ids(list)}, and the cluster has ${ids(members)}: list each of these, and no other`,
    );
}

/** @throws ExitError if a process on a copy of this disk listens at one of these addresses. */
async function refuseCopy(
  { readTls, oldMachinesAreOff }: ProbeOptions,
  disk: Pick<StoppedLog, "node" | "storageId">,
  addresses: readonly string[],
): Promise<void> {
  const tls = await readTls(addresses.at(-1) ?? "");
  for (const address of new Set(addresses)) {
    const listener = await whoListens(address, disk, tls);
    if (listener.type === "same")
      throw new ExitError(
        EXIT.failed,
        `node ${disk.node} answers at ${address}, with the id of this disk: it runs on another copy of this directory. Stop it for good, and go on with its directory instead of this one. Nothing was changed`,
      );
    if (listener.type === "unknown" && !oldMachinesAreOff)
      throw unknownListener(
        `something answers at ${address}, and does not say whether it is a copy of this node: ${listener.reason}`,
      );
  }
}
