/** Calls whose callers have given up do not wait in the leader's queue indefinitely. */
import { expect, test } from "vitest";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { v1 } from "../../support/ledger-releases.ts";

type Cluster = TestCluster<{ ledger: typeof v1 }>;

const UNKNOWN = { code: "TSO_OUTCOME_UNKNOWN" };

/** A later call of the same node would supersede the abandoned one, so another node makes it. */
async function listIdsAfterCall(cluster: Cluster, id: number): Promise<number[]> {
  const node = cluster.node(id);
  await node.machines.ledger.issue({ id: 9 });
  return node.read(({ ledger }) => ledger.records.values().map((each) => each.id));
}

/** Stalls the leader between the selection of its next round and the run. */
async function stallNextRound(cluster: Cluster, call: () => void): Promise<void> {
  cluster.arm("leader", "app/before-propose=stall@1");
  call();
  await cluster.until("the round waits", () => cluster.happened.get("app/before-propose"));
}

test("a call that reached a former leader does not run when that node leads again", async () => {
  await using cluster = await TestCluster.start({ machines: { ledger: v1 }, nodes: 2 });
  const former = await cluster.serves();
  const caller = cluster.node(3 - former);
  await cluster.node(former).machines.ledger.issue({ id: 1 });
  const send = caller.log.sendToHost.bind(caller.log);
  const delayed: [NodeId, Uint8Array][] = [];
  caller.log.sendToHost = (...message) => delayed.push(message);
  const call = caller.machines.ledger.issue({ id: 2 }, { deadlineMs: 200 });
  await expect(call).rejects.toMatchObject(UNKNOWN);
  cluster.handOver();
  await cluster.until("the other node leads", () => cluster.leader === 3 - former);
  caller.log.sendToHost = send;
  for (const message of delayed) send(...message);
  await cluster.pass(1_000);
  cluster.handOver();
  await cluster.until("the first node leads again", () => cluster.leader === former);
  expect(await listIdsAfterCall(cluster, former)).toEqual([1, 9]);
});

test("a call that expires while its round is delayed does not run", async () => {
  await using cluster = await TestCluster.start({ machines: { ledger: v1 }, nodes: 2 });
  const leader = await cluster.serves();
  const { issue } = cluster.node(3 - leader).machines.ledger;
  await cluster.node(leader).machines.ledger.issue({ id: 1 });
  await cluster.pass(2_500);
  let call: Promise<unknown> | undefined;
  await stallNextRound(cluster, () => {
    call = issue({ id: 2 }, { deadlineMs: 500 });
  });
  await expect(call).rejects.toMatchObject(UNKNOWN);
  await cluster.pass(600);
  cluster.release();
  expect(await listIdsAfterCall(cluster, leader)).toEqual([1, 9]);
});

test("after 30 seconds, an aborted call has expired, and an awaited one is resent", async () => {
  await using cluster = await TestCluster.start({ machines: { ledger: v1 }, nodes: 2 });
  const leader = await cluster.serves();
  const { issue } = cluster.node(3 - leader).machines.ledger;
  await cluster.node(leader).machines.ledger.issue({ id: 1 });
  await cluster.pass(2_500);
  const deadlineMs = 3_600_000;
  const abort = new AbortController();
  let aborted: Promise<unknown> | undefined;
  await stallNextRound(cluster, () => {
    aborted = issue({ id: 2 }, { deadlineMs, signal: abort.signal });
  });
  const awaited = cluster.node(leader).machines.ledger.issue({ id: 3 }, { deadlineMs });
  abort.abort();
  await expect(aborted).rejects.toMatchObject(UNKNOWN);
  await cluster.pass(30_100);
  cluster.release();
  await awaited;
  expect(await listIdsAfterCall(cluster, leader)).toEqual([1, 3, 9]);
});
