/** The members of a cluster that has lost a majority of its disks. None of them may run. */
import { LEADERSHIPS_MAX } from "../../base/epoch.ts";
import { EXIT, ExitError, usageError } from "../../base/exit-codes.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { type Member, votersOf } from "../../paxos/core/model/configuration.ts";
import { membersOf } from "../../paxos/node/member-addresses.ts";
import type { StoppedLog } from "../../paxos/storage/log-storage.ts";
import { newAddressesIn } from "../../paxos/storage/new-addresses.ts";
import { whoListens } from "../../paxos/transport/outside.ts";
import { type ProbeOptions, unknownListener } from "../probe.ts";

export interface LostCluster {
  readonly clusterId: string;
  /** With the addresses in force. */
  readonly members: readonly Member[];
  readonly self: Member;
  /** Whether this node is the only voter of a cluster that began with a recovery or a backup. */
  readonly isRecovered: boolean;
}

/**
 * @throws ExitError if this node is none of them, or needs no help.
 */
export async function membersOn(
  dataDir: string,
  { node, founding, image, engine }: StoppedLog,
): Promise<LostCluster> {
  if (founding.type !== "formed" || image === undefined)
    throw usageError(`${dataDir} belongs to no cluster yet, so there is nothing to recover`);
  const { configuration, promised } = image;
  const { clusterId } = founding.charter;
  const addresses = await newAddressesIn(clusterId, nodeDisk, dataDir).catch(() => undefined);
  const members = membersOf(configuration, addresses);
  const self = members.find(({ id }) => id === node);
  if (self === undefined)
    throw usageError(
      `node ${node} was removed from the cluster, so its disk lacks what came later: use the directory of a member`,
    );
  const isAlone = votersOf(configuration).join() === `${node}`;
  // only a restore skips that many rounds, and it makes a directory of this engine
  const isRestored = promised.round >= LEADERSHIPS_MAX && engine === "wal";
  if (isAlone && !isRestored)
    throw usageError(`node ${node} is the only voter of its cluster: start it, nothing is lost`);
  return { clusterId, members, self, isRecovered: isAlone };
}

/**
 * Another disk at a member's address counts, too: it may have replaced that member, in a
 * configuration that this disk does not know.
 * @throws ExitError if something answers at the address of a member.
 */
export async function refuseMembers(
  { readTls, oldMachinesAreOff }: ProbeOptions,
  members: readonly Member[],
  own: string,
): Promise<void> {
  const tls = await readTls(own);
  await Promise.all(
    members.map(async ({ id: node, storageId, address }) => {
      const listener = await whoListens(address, { node, storageId }, tls);
      if (listener.type === "same" || listener.type === "another")
        throw new ExitError(
          EXIT.failed,
          `a node answers at ${address}, the address of node ${node}: if its data is still there, the cluster may need no recovery; otherwise stop it. Nothing was changed`,
        );
      if (listener.type === "unknown" && !oldMachinesAreOff)
        throw unknownListener(
          `something answers at ${address}, the address of node ${node}, and does not say what it is: ${listener.reason}`,
        );
    }),
  );
}
