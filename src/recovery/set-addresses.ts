/**
 * Stores new peer addresses alongside a stopped node's log, for `tsoracle set-addresses`. Votes are
 * counted by storage ID, so a wrong address only breaks a connection and never splits a cluster. A
 * second running copy of a disk can split it, so nothing is written while such a copy responds.
 */

import { EXIT, ExitError, usageError } from "../lib/base/exit-codes.ts";
import type { NodeId } from "../lib/base/ids.ts";
import { nodeDisk } from "../lib/disk/node-disk.ts";
import { formatPeerList, listOf } from "../paxos/forming/member-list.ts";
import type { ListedNode } from "../paxos/forming/messages.ts";
import { FIRST_VERSION } from "../paxos/node/member-addresses.ts";
import type { StoppedLog } from "../paxos/storage/log-storage.ts";
import { readNewAddresses, writeNewAddresses } from "../paxos/storage/new-addresses.ts";
import { withStoppedLog } from "../paxos/storage/offline/stopped-log.ts";
import { whoListens } from "../paxos/transport/outside.ts";
import { type ProbeOptions, unknownListenerError } from "./probe.ts";
import type { Reporter } from "./reporter.ts";

export interface SetAddressesOptions extends ProbeOptions {
  readonly dataDir: string;
  /** Reads the new addresses of all members in ascending order of ID. They must include `node`. */
  readonly readList: (node: NodeId) => readonly ListedNode[];
  readonly reporter: Reporter;
}

/**
 * @throws ExitError, without changing anything, if the list does not match the members exactly, or
 * another process may be running on a copy of this disk.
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
    if (founding.type === "unformed") {
      throw usageError(
        `${dataDir} does not belong to a cluster yet: start the node with the new list in --peers`,
      );
    }
    const list = readList(node);
    const stored = configuration?.members ?? listOf(founding.charter);
    checkMembers(list, stored);
    // A damaged file is ignored here and replaced below.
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
    return { node, clusterId, version, members: formatPeerList(list) };
  });
}

function checkMembers(list: readonly ListedNode[], members: readonly ListedNode[]): void {
  const ids = (nodes: readonly ListedNode[]): string => nodes.map(({ id }) => id).join(", ");
  if (ids(list) !== ids(members)) {
    throw usageError(
      `--peers has nodes ${ids(list)}, but the cluster has ${ids(members)}: list exactly the cluster's nodes`,
    );
  }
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
    if (listener.type === "same") {
      throw new ExitError(
        EXIT.failed,
        `node ${disk.node} is running at ${address} on another copy of this directory (it has the same storage ID). Stop it permanently, and use its directory instead of this one. Nothing was changed`,
      );
    }
    if (listener.type === "unknown" && !oldMachinesAreOff) {
      throw unknownListenerError(
        `an unidentified process is listening at ${address}, and it may be a copy of this node: ${listener.reason}`,
      );
    }
  }
}
