/** The readiness and the shutdown of whole nodes, in virtual time. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { defineMachine, table } from "../../../src/app/index.ts";
import { nodeHealth } from "../../../src/server/rpc/readiness.ts";
import { DiskCrashed } from "../../../src/testing/faulty-disk.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { expectExit } from "../../support/exits.ts";

const store = defineMachine({
  state: { rows: table<number, string>() },
  commands: { put: ({ rows }, key: number) => void rows.set(key, "x".repeat(20_000)) },
});

let cluster: TestCluster<{ store: typeof store }>;
let ids: { leader: number; follower: number };

beforeEach(async () => {
  cluster = await TestCluster.start({ machines: { store }, seed: 1 });
  const leader = await cluster.serves();
  ids = { leader, follower: (leader % 3) + 1 };
});
afterEach(() => cluster.end());

test("a restarted node is ready only when it has caught up", async () => {
  cluster.kill(ids.follower);
  for (let key = 0; key < 100; key++) await cluster.node(ids.leader).machines.store.put(key);
  const node = await cluster.deploy(ids.follower, { store });
  while (!nodeHealth(node.server.serving).isReady) await cluster.pass(1);
  expect(node.readStale(({ store }) => store.rows.size)).toBe(100);
});

test.each(["leader", "follower"] as const)(
  "a closing %s lets a caller read its write",
  async (role) => {
    const node = cluster.node(ids[role]);
    const written = node.machines.store.put(1);
    const closed = node.close();
    await written;
    expect(node.readStale(({ store }) => store.rows.size)).toBe(1);
    const writtenAt = cluster.now;
    const readForever = async () => {
      for (;;) expect(await node.read(({ store }) => store.rows.size)).toBe(1);
    };
    await expect(readForever()).rejects.toMatchObject({ code: "TSO_CLOSED" });
    expect(cluster.now - writtenAt).toBeGreaterThanOrEqual(1_000);
    await closed;
    expect(() => node.readStale(() => 0)).toThrow("TSO_CLOSED");
  },
);

test("closing signals a lease holder while a call is still in flight", async () => {
  const { node, signal } = await holdLease();
  cluster.partition(ids.follower, 60_000);
  const settled = Promise.allSettled([node.machines.store.put(1), node.close()]);
  await cluster.pass(1);
  expect(signal.aborted).toBe(true);
  await settled;
});

test.each([false, true])(
  "a failure does not wait for a lease holder (closing: %s)",
  async (isClosing) => {
    const { node, signal } = await holdLease();
    const beganAt = cluster.now;
    if (isClosing) void node.close();
    await cluster.pass(1);
    node.abort(new Error("broken"));
    // The simulated process exits soon after a failure, possibly while its log awaits a flush.
    await node.close().catch((error: unknown) => expect(error).toBeInstanceOf(DiskCrashed));
    expect(signal.aborted).toBe(true);
    expect(cluster.now - beganAt).toBeLessThan(1_000);
    await expectExit(cluster, "broken");
  },
);

test("the oracle's errors during an outage name no particular node", async () => {
  cluster.partition(ids.follower, 60_000);
  await expect(cluster.node(ids.follower).oracle.getTs()).rejects.toThrow("the cluster: ");
});

test("a removed node that restarts does not take itself for the last member", async () => {
  await cluster.end();
  cluster = await TestCluster.start({ machines: { store }, seed: 1, nodes: 2 });
  const id = 3 - (await cluster.serves());
  const { log } = cluster.node(3 - id);
  await cluster.pass(500);
  await log.changeMembers({ type: "remove", id: cluster.node(id).log.node });
  await cluster.pass(2_000);
  const restarted = await cluster.deploy(id, { store });
  expect([restarted.status().members, cluster.faults]).toMatchObject([[{ id: 3 - id }], []]);
});

/** Takes a lease on the follower, with a function that ignores its signal. */
async function holdLease() {
  const node = cluster.node(ids.follower);
  const signal = await new Promise<AbortSignal>((resolve, reject) => {
    node.oracle
      .withLease("job", {}, (lease) => new Promise(() => resolve(lease.signal)))
      .catch(reject);
  });
  return { node, signal };
}
