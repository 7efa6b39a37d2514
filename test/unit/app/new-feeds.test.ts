/** A release that adds a consumer, with or without its feed, and calls commands immediately. */
import { expect, test } from "vitest";
import { type AppNode, defineMachine, table } from "../../../src/app/index.ts";
import { decodeMessage } from "../../../src/app/members/messages.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { countTo, Pods } from "./embedded/pods.ts";

const state = { orders: table<number, string>() };
const define = (options: object) =>
  defineMachine({
    ...options,
    state,
    commands: {
      buy: ({ orders }, id: number) => orders.set(id, "x".repeat(1_000)),
      cancel: ({ orders }, id: number) => orders.delete(id),
    },
  });
const plain = define({});
const fed = define({ feed: {} });
const short = define({ feed: { retentionBytes: 4_000 } });
type Shop = { shop: typeof plain };

function record(node: Pick<AppNode<Shop>, "consume">, from = "now", seen: unknown[] = []) {
  node.consume("shop", "email", ({ writes }) => void seen.push(writes[0]?.key), { from });
  return seen;
}

test.each([
  ["an edit", fed],
  ["a new version", define({ feed: {}, version: 2, previous: plain })],
])("the orders of a rollout arrive if %s adds the feed", async (_, shop) => {
  await using cluster = await TestCluster.start({ machines: { shop: plain } });
  await cluster.node(1).machines.shop.buy(0);
  const seen: unknown[] = [];
  const leader = cluster.leader ?? expect.unreachable();
  const order = [...cluster.ids.filter((id) => id !== leader), leader];
  for (const id of order) {
    const node = await cluster.deploy(id, { shop });
    record(node, "now", seen);
    await node.machines.shop.buy(id);
  }
  await cluster.pass(12_000);
  expect([...new Set(seen)]).toEqual(order);
});

test("a feed that does not fit is added with less room, so a deletion runs and arrives", async () => {
  const machines = { shop: plain };
  await using cluster = await TestCluster.start({ machines, nodes: 1, maxStateBytes: 30_000 });
  await Promise.allSettled(countTo(40).map((id) => cluster.node(1).machines.shop.buy(id)));
  const node = await cluster.deploy(1, { shop: define({ feed: { retentionBytes: 15_000 } }) });
  const seen = record(node);
  expect(await node.machines.shop.cancel(1)).toBe(true);
  await cluster.pass(2_000);
  expect(seen).toEqual([1]);
});

test.each(["now", "start"])("a burst does not outrun the storing of %s", async (from) => {
  await using cluster = await TestCluster.start({ machines: { shop: short }, nodes: 1 });
  const node = cluster.node(1);
  const seen = record(node, from);
  await Promise.all(countTo(50).map((id) => node.machines.shop.buy(id)));
  await cluster.pass(2_000);
  expect(seen).toEqual(countTo(50));
});

test("a starting point is stored even if held calls fill the queue", async () => {
  await using cluster = await TestCluster.start({ machines: { shop: fed }, nodes: 1 });
  const node = cluster.node(1);
  node.consume("shop", "email", () => new Promise(() => undefined), { from: "now" });
  const calls = await Promise.allSettled(
    countTo(16_385).map((id) => node.machines.shop.cancel(id)),
  );
  expect(calls.filter(({ status }) => status === "rejected")).toMatchObject([
    { reason: { code: "TSO_OVERLOADED" } },
  ]);
});

test("an embedded leader adds the feed that only a follower's release declares", async () => {
  using pods = new Pods();
  const older = await pods.start({ shop: plain });
  await older.machines.shop.buy(0);
  const newer = await pods.start({ shop: fed });
  const seen = record(newer);
  await Promise.all(countTo(20).map((id) => newer.machines.shop.buy(id)));
  expect(older.log.status().role).toBe("leader");
  await older.close();
  await newer.machines.shop.buy(21);
  await pods.pass(2_000);
  expect(seen).toEqual(countTo(21));
});

test("another node's burst does not cost a new consumer its starting point", async () => {
  using pods = new Pods();
  const older = await pods.start({ shop: short });
  await older.machines.shop.buy(0);
  const newer = await pods.start({ shop: short });
  const barrier = newer.log.barrier.bind(newer.log);
  newer.log.barrier = () => pods.pass(500).then(() => barrier());
  const seen = record(newer);
  const own = newer.machines.shop.buy(100);
  await Promise.all([own, ...countTo(20).map((id) => older.machines.shop.buy(id))]);
  await older.close();
  await pods.pass(5_000);
  expect(seen).toEqual([100]);
});

/** Starts a leader that never receives a request for a feed, and a newer follower. */
async function startUnderDeafLeader(pods: Pods) {
  const older = await pods.start(
    { shop: plain },
    {
      alter({ relay }) {
        const listen = relay.listen.bind(relay);
        relay.listen = (receive) =>
          listen((bytes) => {
            if (decodeMessage(bytes, silentLogger)?.type !== "feed") receive(bytes);
          });
      },
    },
  );
  await older.machines.shop.buy(0);
  return { older, newer: await pods.start({ shop: fed }) };
}

test("a call is refused without an effect while the leader adds no feed", async () => {
  using pods = new Pods();
  const { older, newer } = await startUnderDeafLeader(pods);
  const seen = record(newer);
  await expect(newer.machines.shop.buy(1, { deadlineMs: 25_000 })).rejects.toMatchObject({
    code: "TSO_NOT_ACTIVE",
    message: expect.stringContaining("a consumer would miss it"),
  });
  const waiting = newer.machines.shop.buy(2);
  await older.close();
  await waiting;
  await pods.pass(2_000);
  expect(seen).toEqual([2]);
  expect(await newer.read(({ shop }) => shop.orders.keys())).toEqual([0, 2]);
});

test("closing the node does not release the calls that wait for a feed", async () => {
  using pods = new Pods();
  const { older, newer } = await startUnderDeafLeader(pods);
  record(newer);
  await Promise.all([expect(newer.machines.shop.buy(1)).rejects.toThrow(), newer.close()]);
  expect(await older.read(({ shop }) => shop.orders.keys())).toEqual([0]);
});

test("calls do not wait for a consumer that rebuilds, or for one that was closed", async () => {
  using pods = new Pods();
  const { newer } = await startUnderDeafLeader(pods);
  newer.consume("shop", "copy", () => undefined, { rebuild: () => undefined });
  await newer.machines.shop.buy(1, { deadlineMs: 500 });
  const consumer = newer.consume("shop", "email", () => undefined, { from: "now" });
  await Promise.all([newer.machines.shop.buy(2), consumer.close()]);
});
