/**
 * Keeps a restored node from starting while the cluster that it replaces is running (rule M10).
 * Once its peer port is open, every old node that dials it stops permanently.
 */
import { invalidOption, OracleError } from "../../lib/base/errors.ts";
import { describeRunningCluster } from "../../lib/disk/refused-restore.ts";
import { ALONE } from "../forming/member-list.ts";
import { answerCodec, questionCodec } from "../joining/messages.ts";
import type { LogStorage } from "../storage/log-storage.ts";
import { concealClusterId } from "../transport/peer-admission.ts";
import type { Probe } from "../transport/transport.ts";
import { clusterIdOf } from "./identity.ts";
import type { ResolvedNodeOptions } from "./options.ts";

/**
 * Whether a restore created this disk, and its node has not stored a peer address yet, which an
 * application does once it leads there. Neither a refused start nor a trial without peers changes
 * that, although both write to the disk. A drill has no predecessors.
 */
export function isNewlyRestored(storage: LogStorage): boolean {
  const self = storage.configuration?.members.find(({ id }) => id === storage.node);
  return self?.address === ALONE.address && listPredecessors(storage).length > 0;
}

/** Whether the cluster of this disk was recovered or restored in place of another. */
export function hasReplaced(storage: LogStorage, clusterId: string): boolean {
  const known = listPredecessors(storage);
  return known.includes(clusterId) || known.includes(concealClusterId(clusterId));
}

/** @throws OracleError TSO_INVALID_OPTION if a predecessor answers at an address in the options */
export async function refuseRunningPredecessors(
  { storage, configuredPeers, join }: ResolvedNodeOptions,
  probe: Probe,
): Promise<void> {
  const listed = configuredPeers.map(({ address }) => address);
  const addresses = new Set([...listed, ...(join?.through ?? [])]);
  addresses.delete(ALONE.address);
  const found = await Promise.all(
    [...addresses].map(async (address) => {
      const clusterId = await findClusterAt(address, probe);
      return clusterId !== undefined && hasReplaced(storage, clusterId) ? [address] : [];
    }),
  );
  const running = found.flat();
  if (running.length > 0) {
    const marker = await storage.lineage?.markRefusedRestore?.();
    throw invalidOption(describeRunningCluster(running, marker));
  }
}

/**
 * Asks the first question of a joining node, which has no effect. An anonymous hello would not do,
 * because a node with TLS refuses it without naming its cluster.
 */
async function findClusterAt(address: string, probe: Probe): Promise<string | undefined> {
  const bytes = await probe(address, questionCodec.encode({ type: "member" }));
  if (bytes === undefined) return undefined;
  try {
    const answer = answerCodec.decode(bytes);
    return answer.type === "member" ? answer.clusterId : undefined;
  } catch (error) {
    if (error instanceof OracleError && error.code === "TSO_WRONG_FORMAT") return undefined;
    throw error;
  }
}

function listPredecessors(storage: LogStorage): readonly string[] {
  return storage.lineage?.predecessorsOf(clusterIdOf(storage) ?? "") ?? [];
}
