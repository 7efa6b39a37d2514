/**
 * Keeps a restored node from starting while the cluster that it replaces is running (rule M10).
 * Once its peer port is open, every old node that dials it stops permanently.
 */
import { invalidOption, OracleError } from "../../base/errors.ts";
import { nameOption } from "../../base/option-names.ts";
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
  if (running.length > 0) throw invalidOption(describeRefusal(running));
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

/** The directory goes first, or a supervisor would start it as soon as the old nodes stop. */
function describeRefusal(addresses: readonly string[]): string {
  return [
    `this node has restored data, but the cluster that it would replace is still running at ${addresses.join(", ")}`,
    "If this node has already served production, keep its data, and only stop those nodes",
    "Otherwise, keep this node stopped, move its data directory aside, and keep its archive",
    `If a majority of that cluster's disks is intact, nothing needs a restore: start this node on an empty directory with ${nameOption("--join")}, and run \`tsoracle admin replace OLD NEW\` with the IDs from \`tsoracle admin members\``,
    "To replace that cluster instead, stop all its nodes and then restore again, because they may have issued numbers since this restore",
    "For a drill, restore with the option drill (--drill)",
    "See docs/operations/recovery.md",
  ].join(". ");
}

function listPredecessors(storage: LogStorage): readonly string[] {
  return storage.lineage?.predecessorsOf(clusterIdOf(storage) ?? "") ?? [];
}
