import { expect, test } from "vitest";
import type { NodeId } from "../../../src/base/ids.ts";
import { PEER_PROTOCOL_VERSION as version } from "../../../src/paxos/transport/frames.ts";
import { PeerAdmission } from "../../../src/paxos/transport/peer-admission.ts";
import type { PeerIdentity } from "../../../src/paxos/transport/transport.ts";

function createIdentity(node: number, clusterId: string): PeerIdentity {
  return {
    node: node as NodeId,
    storageId: `disk-${node}`,
    boot: 1,
    nonce: 1,
    clusterId,
    channels: [],
  };
}

test.each([
  ["accept a node of the same cluster", "ours", undefined],
  ["refuse a node of another cluster", "theirs", "wrong-cluster"],
])("both ends of a stream %s", (_, clusterId, fault) => {
  const admission = new PeerAdmission(createIdentity(1, "ours"));
  const claim = createIdentity(2, clusterId);
  const hello = { type: "hello", version, claim, toNode: 1, lane: "control" } as const;
  const welcome = { type: "welcome", version, claim } as const;
  expect(admission.refusalOfHello(hello)?.fault).toBe(fault);
  expect(admission.refusalOfWelcome(welcome, claim.node)?.fault).toBe(fault);
  expect(admission.sharesCluster(claim)).toBe(fault === undefined);
});
