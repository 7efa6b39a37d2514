/** Who leads, as far as one node knows. */
import { type Epoch, epochParts } from "../base/epoch.ts";
import { reaches } from "../server/rpc/diagnosis.ts";
import type { ServerReadings } from "../server/rpc/readings.ts";

export interface KnownLeader {
  /** `node 2`, or its address where nodes have no numbers. */
  readonly name: string;
  readonly node: number | undefined;
  readonly isThisNode: boolean;
  /** Where clients reach it, HOST:PORT, if another node leads and this is known. */
  readonly endpoint: string | undefined;
  readonly epoch: Epoch | undefined;
}

/** `undefined` where none is known, or this node does not reach it. */
export function knownLeader(readings: ServerReadings): KnownLeader | undefined {
  const { serving, role, epoch, leaderEndpoint, log } = readings;
  if (log === undefined) {
    if (serving || role === "leader")
      return { name: "this server", node: undefined, isThisNode: true, endpoint: undefined, epoch };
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
 * A number for people, which grows with every new leader: the round of a cluster's ballot, or the
 * count of a single server's starts.
 */
export function epochNumber(epoch: Epoch): string {
  const { hi, lo } = epochParts(epoch);
  // a restored single server counts its starts in the lowest 16 bits, which a ballot leaves at 0
  return String(hi > 0n ? hi + (lo & 0xffffn) : lo);
}
