/** A member that gets a new address while nothing reaches it at the old one. */
import { expect, test } from "vitest";
import type { NodeId, Slot } from "../../../../src/lib/base/ids.ts";
import { FORMATS } from "../../../../src/lib/base/member-formats.ts";
import type { Ballot } from "../../../../src/paxos/core/model/ballot.ts";
import { createEntry } from "../../../../src/paxos/core/model/entry.ts";
import type { PaxosMessage } from "../../../../src/paxos/core/model/messages.ts";
import { MemoryNetwork } from "../../../../src/paxos/transport/memory.ts";
import { concealClusterId } from "../../../../src/paxos/transport/peer-admission.ts";
import type { PeerIdentity, TransportReceiver } from "../../../../src/paxos/transport/transport.ts";
import { IdleTimers } from "../../../../src/testing/failover/idle-timers.ts";

const A = 1 as NodeId;
const B = 2 as NodeId;

test("M10: a restored node stops nobody at the address of a peer that is not a member", async () => {
  const timers = new IdleTimers();
  const network = new MemoryNetwork({ timers });
  const pass = () => new Promise((resolve) => void timers.after(5_000, () => resolve(undefined)));
  const successors: PeerIdentity[] = [];
  const onSuperseded = (successor: PeerIdentity) => void successors.push(successor);
  const a = network.open({
    claim: identityOf(A),
    receiver: receiver({ onSuperseded }),
    address: "a",
  });
  const predecessors = [concealClusterId(identityOf(A).clusterId ?? "")];
  const restored = network.open({
    claim: { ...identityOf(B), clusterId: "e".repeat(32), predecessors },
    receiver: receiver({}),
    address: "reused",
  });
  const claim = { ...identityOf(B), address: "reused" };
  const removed = network.open({ claim, receiver: receiver({}), address: "b" });
  for (const each of [a, removed]) each.setPeers(new Map([[A, "a"]]));
  await pass();
  expect(successors).toEqual([]);
  a.setPeers(new Map([[B, "reused"]]));
  await pass();
  expect(successors).not.toEqual([]);
  await Promise.all([a, restored, removed].map((each) => each.close()));
});

test("a moved member receives entries again, although its lane was blocked", async () => {
  const timers = new IdleTimers();
  const network = new MemoryNetwork({ timers });
  const told: boolean[] = [];
  const received: PaxosMessage[] = [];
  const limits = { bulkBlockedBytes: 1_000, bulkFreeBytes: 100 };
  const until = async (look: () => boolean): Promise<void> => {
    const endsAt = timers.now() + 60_000;
    while (!look()) {
      if (timers.now() > endsAt) throw new Error(`waited in vain; told ${told.join()}`);
      await new Promise((resolve) => void timers.after(1, () => resolve(undefined)));
    }
  };
  const a = network.open({
    claim: identityOf(A),
    receiver: receiver({ onSendBlocked: (_, blocked) => void told.push(blocked) }),
    address: "a",
    ...limits,
  });
  const old = network.open({ claim: identityOf(B), receiver: receiver({}), address: "b" });
  a.setPeers(new Map([[B, "b"]]));
  old.setPeers(new Map([[A, "a"]]));
  await until(() => a.links()[0]?.open.length === 3);
  network.hold("a", "b", true);
  for (let count = 1; count <= 3; count++) {
    a.send(B, ENTRIES);
    await new Promise((resolve) => void timers.after(1, () => resolve(undefined)));
  }
  await until(() => told.at(-1) === true);
  a.setPeers(new Map([[B, "b2"]]));
  await until(() => told.at(-1) === false);
  expect(told).toEqual([true, false]);
  const moved = network.open({
    claim: { ...identityOf(B), boot: 2, nonce: 3 },
    receiver: receiver({ onMessage: (_, message) => void received.push(message) }),
    address: "b2",
  });
  await until(() => a.links()[0]?.open.includes("bulk") === true);
  a.send(B, ENTRIES);
  await until(() => received.length === 1);
  network.hold("a", "b", false);
  await Promise.all([a.close(), old.close(), moved.close()]);
});

function identityOf(node: NodeId): PeerIdentity {
  return {
    node,
    storageId: String(node).repeat(32),
    boot: 1,
    nonce: node,
    clusterId: "c".repeat(32),
    channels: [],
    formats: FORMATS,
  };
}

function receiver(own: Partial<TransportReceiver>): TransportReceiver {
  return {
    onMessage: () => undefined,
    onForming: () => undefined,
    onConnectionLost: () => undefined,
    onSendBlocked: () => undefined,
    onProblem: () => undefined,
    ...own,
  };
}

const ballot: Ballot = { round: 1, prio: 0, node: A };
const ENTRIES: PaxosMessage = {
  type: "accept",
  ballot,
  base: 0 as Slot,
  baseChain: 0,
  entries: [
    createEntry({
      slot: 1 as Slot,
      origin: ballot,
      kind: "app",
      payload: new Uint8Array(2_000),
      previousChain: 0,
    }),
  ],
  decidedThrough: 0 as Slot,
};
