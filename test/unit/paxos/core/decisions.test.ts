/** A7, D3. When a follower gets an entry, and when it learns of the decision. */
import { expect, test } from "vitest";
import { encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import { invariant } from "../../../../src/lib/base/invariant.ts";
import type { RequestNumber } from "../../../../src/paxos/core/model/effects.ts";
import { PaxosCluster } from "../../../support/paxos/paxos-cluster.ts";

function startWithWaitingPeer(options = {}) {
  const cluster = new PaxosCluster({ nodes: 3, options: { decideTicks: 1, ...options } });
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
  return { cluster, leader, other, waiting, pass, propose, applied };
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

/**
 * Returns a cluster in which no caller waits, and each peer has had its accept of the current tick.
 */
function startBusy(options = {}) {
  const started = startWithWaitingPeer(options);
  const { cluster, pass, propose } = started;
  pass(2);
  const commit = (): void => {
    propose();
    cluster.flow();
  };
  commit();
  const last = () => cluster.nodes.map((node) => node.turn?.replica.state.log.last ?? 0);
  const lags = () => last().map((each) => Math.max(...last()) - each);
  return { ...started, commit, lags };
}

test("a peer that the quorum does not need gets the entries of a tick together", () => {
  const { cluster, leader, commit, lags, applied } = startBusy();
  for (let count = 0; count < 5; count++) commit();
  expect([applied()[0], lags()]).toEqual([6, [0, 0, 5]]);
  cluster.tick(leader);
  expect(cluster.wires.filter(({ message }) => message.type === "accept")).toHaveLength(1);
  cluster.flow();
  expect(lags()).toEqual([0, 0, 0]);
});

test("a stalled follower delays one decision by one tick, and no later one", () => {
  const { cluster, leader, waiting, commit, applied } = startBusy();
  cluster.cut(leader.id, waiting.id);
  commit();
  expect(applied()[0]).toBe(1);
  cluster.tick(leader);
  cluster.flow();
  commit();
  expect(applied()[0]).toBe(3);
});

test("a read on the deferred peer needs no tick", () => {
  const { cluster, other, commit, applied } = startBusy();
  commit();
  cluster.put(other, { type: "read", id: 1 as RequestNumber });
  cluster.flow();
  commit();
  expect(applied()[2]).toBe(3);
});

test("entries that the cache might evict are not deferred", () => {
  const { commit, lags } = startBusy({ cacheBytes: 0 });
  commit();
  expect(lags()).toEqual([0, 0, 0]);
});
