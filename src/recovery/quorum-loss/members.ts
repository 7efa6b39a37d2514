/** The members of a cluster that has lost a majority of its disks. None of them may run. */
import { LEADERSHIPS_MAX } from "../../base/epoch.ts";
import type { RecoverFlags } from "../../cli/data/recover.ts";
import { CliError, EXIT, usageError } from "../../cli/io/exit-codes.ts";
import { hostOf } from "../../cli/options/node-addresses.ts";
import { readPeerTls } from "../../cli/options/peer-tls.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { type Member, votersOf } from "../../paxos/core/model/configuration.ts";
import { membersOf } from "../../paxos/node/member-addresses.ts";
import type { StoppedLog } from "../../paxos/storage/log-storage.ts";
import { newAddressesIn } from "../../paxos/storage/new-addresses.ts";
import { whoListens } from "../../paxos/transport/outside.ts";

export interface LostCluster {
  readonly clusterId: string;
  /** With the addresses in force. */
  readonly members: readonly Member[];
  readonly self: Member;
  /** Whether this node is the only voter of a cluster that began with a recovery or a backup. */
  readonly isRecovered: boolean;
}

/**
 * @throws CliError if this node is none of them, or needs no help.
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
 * @throws CliError if something answers at the address of a member.
 */
export async function refuseMembers(
  flags: RecoverFlags,
  members: readonly Member[],
  own: string,
): Promise<void> {
  const tls = await readPeerTls(flags, hostOf(own));
  await Promise.all(
    members.map(async ({ id: node, storageId, address }) => {
      const listener = await whoListens(address, { node, storageId }, tls?.tls);
      if (listener.type === "same" || listener.type === "another")
        throw new CliError(
          EXIT.failed,
          `a node answers at ${address}, the address of node ${node}: if its data is still there, the cluster may need no recovery; otherwise stop it. Nothing was changed`,
        );
      if (listener.type === "unknown" && flags.oldMachinesAreOff !== true)
        throw new CliError(
          EXIT.failed,
          `something answers at ${address}, the address of node ${node}, and does not say what it is: ${listener.reason}. ` +
            "If the nodes use TLS, add --peer-tls-cert, --peer-tls-key and --peer-tls-ca. If it is no node, add --old-machines-are-off. Nothing was changed",
        );
    }),
  );
}
