/**
 * Keeps `--move-from` from replacing a cluster that is still running (rule M10). Neither a backup
 * nor the options of the move have the old members' addresses, so this waits for them to dial.
 */
import { setTimeout as delay } from "node:timers/promises";
import { usageError } from "../base/exit-codes.ts";
import { NO_NODE } from "../paxos/core/model/configuration.ts";
import { resolvePeerTransportOptions } from "../paxos/transport/options.ts";
import { concealClusterId } from "../paxos/transport/peer-admission.ts";
import type { OpenTransport, PeerIdentity } from "../paxos/transport/transport.ts";
import { randomId } from "./first-node.ts";

const { connectTimeoutMs, reconnectMaxMs } = resolvePeerTransportOptions();
/** Covers a connection attempt that times out, and the longest pause after it with its jitter. */
const LISTEN_MS = connectTimeoutMs + 2 * reconnectMaxMs;

/**
 * @param restoredFrom the clusters whose backups the data came from
 * @throws ExitError if a node of such a cluster, or of an earlier replacement, dials the peer port
 */
export async function refuseOldNodes(
  open: OpenTransport,
  restoredFrom: readonly string[],
): Promise<void> {
  const replaced = new Set([...restoredFrom, ...restoredFrom.map(concealClusterId)]);
  const running = new Set<string>();
  await listenForCallers(open, ({ node, address, clusterId = "", predecessors = [] }) => {
    if ([clusterId, ...predecessors].some((id) => replaced.has(id))) {
      running.add(address ?? `node ${node}`);
    }
  });
  if (running.size > 0) throw usageError(describeRefusal([...running].sort()));
}

/** Listens as a node that has not joined a cluster yet, which has no effect on its callers. */
async function listenForCallers(
  open: OpenTransport,
  onRefused: (caller: PeerIdentity) => void,
): Promise<void> {
  const ignore = (): void => undefined;
  const transport = await open(
    { node: NO_NODE, storageId: randomId(), boot: 1, nonce: 0, clusterId: undefined, channels: [] },
    {
      onRefused,
      onMessage: ignore,
      onForming: ignore,
      onConnectionLost: ignore,
      onSendBlocked: ignore,
      onProblem: ignore,
    },
  );
  await delay(LISTEN_MS);
  await transport.close();
}

/** The directory goes first, or a supervisor would move it as soon as the old nodes stop. */
function describeRefusal(addresses: readonly string[]): string {
  return [
    `--move-from has restored data, but the cluster that it would replace is still running at ${addresses.join(", ")}`,
    "Nothing was changed",
    "If that data has already served production, only stop those nodes, and repeat this command",
    "Otherwise, move the restored directory aside",
    "If a majority of that cluster's disks is intact, nothing needs a restore: start this node on an empty directory with --join, and run `tsoracle admin replace OLD NEW` with the IDs from `tsoracle admin members`",
    "To replace that cluster instead, stop all its nodes and then restore again with a new list, because they may have issued numbers since this restore",
    "See docs/operations/recovery.md",
  ].join(". ");
}
