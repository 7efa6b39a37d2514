/** The current leader, as one node sees it. */
import type { Epoch } from "../../lib/base/epoch.ts";
import { isHostLogId } from "../../lib/base/host-log-id.ts";
import type { ReadinessFacts } from "./facts.ts";

/** The connections of one node. */
export interface Links {
  readonly node: number;
  readonly clusterId?: string | undefined;
  readonly peers: readonly { readonly node: number; readonly connected: boolean }[];
}

export interface KnownLeader {
  /** A name such as `node 2`, or the leader's address if nodes have no IDs. */
  readonly name: string;
  readonly node: number | undefined;
  readonly isThisNode: boolean;
  /** The leader's client address as HOST:PORT, if it is another node and the address is known. */
  readonly endpoint: string | undefined;
  readonly epoch: Epoch | undefined;
}

/** Returns the leader, or `undefined` if none is known or this node cannot reach it. */
export function knownLeader(readings: ReadinessFacts): KnownLeader | undefined {
  const { serving, role, epoch, leaderEndpoint, log } = readings;
  if (log === undefined) {
    if (serving || role === "leader") {
      return { name: "this server", node: undefined, isThisNode: true, endpoint: undefined, epoch };
    }
    return leaderEndpoint === undefined
      ? undefined
      : {
          name: leaderEndpoint,
          node: undefined,
          isThisNode: false,
          endpoint: leaderEndpoint,
          epoch,
        };
  }
  const node = serving ? log.node : log.leader;
  if (node === undefined || !reaches(log, node)) return undefined;
  const endpoint = log.members.find(({ id }) => id === node)?.endpoint ?? leaderEndpoint;
  return { name: `node ${node}`, node, isThisNode: node === log.node, endpoint, epoch };
}

/**
 * Whether `from` is `node` or is connected to it. A reported leader counts only while it is
 * reachable, because without a quorum no new leader is elected and followers keep reporting the old
 * one.
 */
export function reaches(from: Links, node: number | undefined): boolean {
  // The nodes on a host's log have no connections, and reach each other through that log. A
  // status has no field for the kind of log, so those nodes report a cluster ID with a fixed prefix.
  if (isHostLogId(from.clusterId)) return true;
  return from.node === node || from.peers.some((peer) => peer.node === node && peer.connected);
}
