import { randomBytes } from "node:crypto";
import { captureSections } from "../envelope/snapshot.ts";
import { markAsDrill } from "../lib/base/drills.ts";
import { epochParts } from "../lib/base/epoch.ts";
import { type NodeId, slot } from "../lib/base/ids.ts";
import type { Disk } from "../lib/disk/disk.ts";
import { encodeSnapshot } from "../lib/disk/snapshot-format.ts";
import { guardStorage } from "../lib/disk/storage-error.ts";
import type { SnapshotView } from "../log.ts";
import { OracleMachine } from "../oracle/rules/machine.ts";
import type { OracleTables } from "../oracle/rules/state.ts";
import type { Ballot } from "../paxos/core/model/ballot.ts";
import { createEntry } from "../paxos/core/model/entry.ts";
import { type Charter, membersOf } from "../paxos/forming/charter.ts";
import { genesisOf } from "../paxos/forming/genesis.ts";
import { readLineage } from "../paxos/storage/lineage.ts";
import type { NewDirectory } from "../paxos/storage/offline/new-directory.ts";
import { concealClusterId } from "../paxos/transport/peer-admission.ts";
import type { ApplicationState } from "./backup-file.ts";

export interface FirstNode {
  readonly clusterId: string;
  readonly node: NodeId;
  /** HOST:PORT at which other nodes will reach this one. */
  readonly address: string;
}

/**
 * Returns the directory contents for the only node of a new cluster that starts with this state.
 * The log starts after entry 2. A joining node already has entry 1, so if entry 2 were in the log,
 * that node would replicate the log from there and never receive the snapshot. The log of an
 * application starts after the last entry of its backup, because its state may contain slots.
 */
export function firstNode(
  { clusterId, node, address }: FirstNode,
  tables: OracleTables,
  application?: ApplicationState,
): NewDirectory {
  const storageId = randomId();
  const charter: Charter = { clusterId, founders: [{ id: node, storageId, address }] };
  const { image } = genesisOf(membersOf(charter));
  // A single server's epochs have round 0, unless its state was imported from a cluster.
  const origin: Ballot = { round: Number(epochParts(tables.fence).hi) + 1, prio: 0, node };
  const { slot: last, chain } = createEntry({
    slot: slot(Math.max(image.last, application?.entry ?? 0) + 1),
    origin,
    kind: "start",
    payload: new Uint8Array(),
    previousChain: image.lastChain,
  });
  return {
    node,
    storageId,
    charter,
    image: {
      ...image,
      promised: origin,
      accepted: origin,
      last,
      lastOrigin: origin,
      lastChain: chain,
      decidedThrough: last,
      compactedThrough: last,
      compactedOrigin: origin,
      compactedChain: chain,
    },
    entries: [],
    snapshots: [
      {
        id: randomId(),
        about: { slot: last, origin, chain, configuration: image.configuration },
        pieces: encodeSnapshot(oracleSnapshot(tables, application).chunks()),
      },
    ],
  };
}

/** M10. Records the clusters that a restored one replaces, before its directory is complete. */
export async function storePredecessors(
  disk: Disk,
  directory: string,
  clusterId: string,
  replaced: readonly string[],
): Promise<void> {
  if (replaced.length === 0) return;
  await guardStorage(directory, async () => {
    const lineage = await readLineage(disk, directory);
    await lineage.addPredecessors(clusterId, [...new Set(replaced)].map(concealClusterId));
  });
}

/** Returns the ID of a restored or recovered cluster. */
export function createClusterId(isDrill: boolean): string {
  return isDrill ? markAsDrill(randomId()) : randomId();
}

/** Returns 128 random bits in hex. */
export function randomId(): string {
  return randomBytes(16).toString("hex");
}

/** The oracle's channel on the log of `serve paxos`. */
const CHANNEL = "oracle";

/**
 * Returns an oracle's state as a snapshot that `envelope({ oracle })` can restore. The channel is
 * marked as used, so a program without an oracle rejects the snapshot instead of skipping the
 * state.
 * @param application the machines to include alongside the oracle
 */
export function oracleSnapshot(tables: OracleTables, application?: ApplicationState): SnapshotView {
  return captureSections(
    new Map([[CHANNEL, new OracleMachine(tables)], ...(application?.machines ?? [])]),
    new Set([CHANNEL, ...(application?.used ?? [])]),
  );
}
