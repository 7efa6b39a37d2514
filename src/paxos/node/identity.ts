/** The identity that a node presents to its peers. */
import { randomInt } from "node:crypto";
import { FORMATS } from "../../lib/base/member-formats.ts";
import type { LogStorage } from "../storage/log-storage.ts";
import { type PeerIdentity, PREDECESSORS_MAX } from "../transport/transport.ts";
import { membersOn } from "./member-addresses.ts";
import type { ResolvedNodeOptions } from "./options.ts";

/** Call this once per start, because each call draws a new nonce. */
export function createIdentity({
  storage,
  machine,
  peers,
  join,
  endpoint,
  host,
}: ResolvedNodeOptions): PeerIdentity {
  const { node, storageId, boot } = storage;
  const address = (membersOn(storage) ?? peers).find(({ id }) => id === node)?.address;
  const clusterId = clusterIdOf(storage);
  return {
    node,
    storageId,
    boot,
    nonce: randomInt(2 ** 47),
    clusterId,
    predecessors: storage.lineage?.predecessorsOf(clusterId ?? "").slice(0, PREDECESSORS_MAX),
    channels: [...(machine.channels ?? [])],
    formats: FORMATS,
    address: address ?? join?.address,
    endpoint,
    ...(host && { release: host.release }),
  };
}

export function clusterIdOf({ founding }: LogStorage): string | undefined {
  return founding.type === "formed" ? founding.charter.clusterId : undefined;
}

/** The only founder of a restored cluster is the node that received the restored data. */
export function isFounder({ founding, node }: LogStorage): boolean {
  return founding.type === "formed" && founding.charter.founders.some(({ id }) => id === node);
}
