/** Reads the members of a cluster after quorum loss, and checks that none of them is running. */
import { LEADERSHIPS_MAX } from "../../lib/base/epoch.ts";
import { EXIT, ExitError, usageError } from "../../lib/base/exit-codes.ts";
import type { Disk } from "../../lib/disk/disk.ts";
import { type Member, votersOf } from "../../paxos/core/model/configuration.ts";
import { membersOf } from "../../paxos/node/member-addresses.ts";
import type { StoppedLog } from "../../paxos/storage/log-storage.ts";
import { newAddressesIn } from "../../paxos/storage/new-addresses.ts";
import { whoListens } from "../../paxos/transport/outside.ts";
import { type ProbeOptions, unknownListenerError } from "../probe.ts";

export interface LostCluster {
  readonly clusterId: string;
  /** The members, with their current addresses. */
  readonly members: readonly Member[];
  readonly self: Member;
  /** Whether this node is the only voter of a cluster that began with a recovery or a backup. */
  readonly isRecovered: boolean;
}

/** @throws ExitError if this node is not a member, or needs no recovery. */
export async function readLostCluster(
  disk: Disk,
  dataDir: string,
  { node, founding, image, engine }: StoppedLog,
): Promise<LostCluster> {
  if (founding.type !== "formed" || image === undefined) {
    throw usageError(
      `${dataDir} has no data, so there is nothing to recover: its node does not belong to a cluster yet. Check the path and the volume, recover another node, or restore a backup (docs/operations/recovery.md)`,
    );
  }
  const { configuration, promised } = image;
  const { clusterId } = founding.charter;
  const addresses = await newAddressesIn(clusterId, disk, dataDir).catch(() => undefined);
  const members = membersOf(configuration, addresses);
  const self = members.find(({ id }) => id === node);
  if (self === undefined) {
    throw usageError(
      `node ${node} was removed from the cluster, so its disk is missing later entries: use the directory of a current member`,
    );
  }
  const isAlone = votersOf(configuration).join() === `${node}`;
  // Only a restore skips that many rounds, and a restore always creates a wal directory.
  const isRestored = promised.round >= LEADERSHIPS_MAX && engine === "wal";
  if (isAlone && !isRestored) {
    throw usageError(
      `node ${node} is the only voter of its cluster, so it needs no recovery: start it normally`,
    );
  }
  return { clusterId, members, self, isRecovered: isAlone };
}

/**
 * A node with another disk at a member's address also counts, because it may have replaced that
 * member in a configuration that this disk has not seen.
 * @throws ExitError if a process is listening at the address of a member.
 */
export async function refuseRunningMembers(
  { readTls, oldMachinesAreOff }: ProbeOptions,
  members: readonly Member[],
  own: string,
  findListener: typeof whoListens = whoListens,
): Promise<void> {
  const tls = await readTls(own);
  await Promise.all(
    members.map(async ({ id: node, storageId, address }) => {
      const listener = await findListener(address, { node, storageId }, tls);
      if (listener.type === "same" || listener.type === "another") {
        throw new ExitError(
          EXIT.failed,
          `a node is running at ${address}, the address of node ${node}: if its data is intact, the cluster may not need recovery; otherwise stop it. Nothing was changed`,
        );
      }
      if (listener.type === "unknown" && !oldMachinesAreOff) {
        throw unknownListenerError(
          `an unidentified process is listening at ${address}, the address of node ${node}: ${listener.reason}`,
        );
      }
    }),
  );
}
