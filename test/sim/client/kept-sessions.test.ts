/** Temporary conditions of real servers, after which a client must still have a session. */
import { expect, test } from "vitest";
import { SESSION_ANSWERS_MAX } from "../../../src/oracle/rules/claims/rules.ts";
import { FailoverCluster } from "../../../src/testing/failover/cluster.ts";
import { TappedClient } from "../../support/client/tapped-client.ts";

/** Returns a client, and the methods that it has sent. */
function connect(cluster: FailoverCluster, callsMax?: number) {
  const methods = new Set<string>();
  const { client } = new TappedClient(cluster, { callsMax }, ({ method }) => {
    methods.add(method);
    return {};
  });
  return { client, methods };
}

test("a leader's crash soon after an overload leaves no gap", async () => {
  const server = { pendingMax: 4, windowAheadMs: 60_000 };
  await using cluster = await FailoverCluster.start({ seed: 1, server });
  const client = cluster.client();
  const other = cluster.client();
  await other.getSeq("other");
  await client.getTs();
  for (const id of cluster.ids) cluster.arm(id, "journal/before-write=stall@1");
  const burst = Promise.all(["a", "b", "c", "d"].map((holder) => other.acquireLease(holder)));
  await cluster.pass(50);
  await expect(client.getSeq("invoices")).rejects.toMatchObject({ code: "TSO_OVERLOADED" });
  cluster.release();
  await burst;

  expect(await client.getSeq("invoices")).toMatchObject({ start: 0n });
  const armed = cluster.arm("leader", "server/after-sequence=kill@1");
  expect(await client.getSeq("invoices")).toMatchObject({ start: 1n });
  expect(armed.happened.get("server/after-sequence")).toBe(1);
});

test("a client opens its session after the restart of a server whose write has failed", async () => {
  const server = { windowAheadMs: 60_000 };
  await using cluster = await FailoverCluster.start({ keeps: "file", nodes: 1, server });
  await cluster.client().getSeq("other");
  const { client, methods } = connect(cluster);
  const armed = cluster.arm(1, "journal/before-write=error@1");
  const taking = client.getSeq("invoices");
  await cluster.pass(1_500);
  expect(armed.happened.get("journal/before-write")).toBe(1);
  await cluster.heal();
  expect(await taking).toMatchObject({ start: 0n });
  expect(methods).not.toContain("getSeq");
});

test.each([
  [100, 0, "claimSeq"],
  [0, 100, "getSeq"],
  [0, 0, "getSeq"],
])(
  "with %d sessions on the leader and %d on a follower, a client sends %s",
  async (onLeader, onFollower, method) => {
    const claims = { maxSessions: onLeader };
    await using cluster = await FailoverCluster.start({ server: { claims } });
    const leader = await cluster.serves();
    const follower = (leader % 3) + 1;
    claims.maxSessions = onFollower;
    cluster.kill(follower);
    await cluster.heal();
    await cluster.pass(1_000);
    expect(await cluster.serves()).toBe(leader);
    const client = cluster.client({}, [follower]);
    await client.getSeq("invoices");
    // Only a request in a session survives the loss of its response.
    cluster.arm("leader", "server/before-answer=drop@1");
    const outcome = await client.getSeq("invoices").then(
      () => "claimSeq",
      () => "getSeq",
    );
    expect(outcome).toBe(method);
  },
);

test("a burst that fills two sessions continues in a third", async () => {
  await using cluster = await FailoverCluster.start({ keeps: "file", nodes: 1 });
  const length = 2 * SESSION_ANSWERS_MAX + 1;
  const { client, methods } = connect(cluster, length);
  const limits = { deadlineMs: 10_000 };
  const blocks = await Promise.all(Array.from({ length }, () => client.getSeq("k", 1, limits)));
  expect(new Set(blocks.map(({ start }) => start)).size).toBe(length);
  expect(methods).not.toContain("getSeq");
});
