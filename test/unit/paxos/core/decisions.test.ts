/** D3. When a follower learns of a decision that no further entry announces. */
import { expect, test } from "vitest";
import { encodeUtf8 } from "../../../../src/base/encoding/bytes.ts";
import { invariant } from "../../../../src/base/invariant.ts";
import type { RequestNumber } from "../../../../src/paxos/core/model/effects.ts";
import { PaxosCluster } from "../../../support/paxos/paxos-cluster.ts";

function startWithWaitingPeer() {
  const cluster = new PaxosCluster({ nodes: 3, options: { decideTicks: 1 } });
  const [leader, waiting, other] = cluster.nodes;
  invariant(leader !== undefined && waiting !== undefined && other !== undefined, "three nodes");
  const pass = (ticks: number): void => {
    for (let tick = 0; tick < ticks; tick++) cluster.settle();
  };
  pass(5);
  cluster.put(leader, { type: "campaign" });
  pass(20);
  expect(leader.turn?.replica.leading).toBeDefined();
  cluster.put(leader, { type: "peer-waiting", peer: waiting.id });
  const propose = (): void =>
    cluster.put(leader, { type: "propose", id: 1 as RequestNumber, payload: encodeUtf8("a") });
  const applied = () => cluster.nodes.map((node) => node.applied.length);
  return { cluster, waiting, pass, propose, applied };
}

test("a peer whose callers wait applies an entry without a tick, and the other one later", () => {
  const { cluster, pass, propose, applied } = startWithWaitingPeer();
  propose();
  cluster.flow();
  expect(applied()).toEqual([1, 1, 0]);
  pass(1);
  expect(applied()).toEqual([1, 1, 1]);
});

test("the decision does not overtake the entry on its way to that peer", () => {
  const { cluster, waiting, propose, applied } = startWithWaitingPeer();
  propose();
  const delayed = cluster.wires.filter(({ to }) => to === waiting.id);
  cluster.wires = cluster.wires.filter(({ to }) => to !== waiting.id);
  cluster.flow();
  expect(applied()).toEqual([1, 0, 0]);
  cluster.wires.push(...delayed);
  cluster.flow();
  expect(applied()).toEqual([1, 1, 0]);
});

test("a peer that has stopped forwarding calls gets no additional messages", () => {
  const { cluster, pass, propose, applied } = startWithWaitingPeer();
  pass(2);
  propose();
  cluster.flow();
  expect(applied()).toEqual([1, 0, 0]);
});
