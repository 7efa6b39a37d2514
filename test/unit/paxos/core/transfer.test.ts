/**
 * Leadership transfer as the host sees it: which node leads next, and how open proposals end. The
 * rules are in `test/sim/paxos/scenarios/elections/leadership-transfer.txt`.
 */
import { afterEach, beforeEach, expect, test } from "vitest";
import { encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import { NodeWorld } from "../../../support/paxos/node-world.ts";

let world: NodeWorld;
beforeEach(async () => {
  world = new NodeWorld(3, 2);
  await world.startAll();
  await world.apply("before");
});
afterEach(() => world.end());

test("another node leads, and earlier proposals are decided and answered at the old leader", async () => {
  const { node } = await world.leader();
  const proposed = Array.from({ length: 20 }, (_, index) => node.propose(encodeUtf8(`${index}`)));
  const outcome = await node.transferLeadership();
  expect(outcome).toMatchObject({ type: "transferred", leader: expect.any(Number) });
  const successor = (await world.leader()).node.node;
  expect(outcome).toEqual({ type: "transferred", leader: successor });
  expect(successor).not.toBe(node.node);
  for (const each of await Promise.all(proposed)) expect(each.type).toBe("applied");
  expect(node.status()).toMatchObject({ role: "follower", leader: successor });
});

test("a transfer takes a few round trips, without an election timeout", async () => {
  const { node } = await world.leader();
  const before = world.timers.now();
  await node.transferLeadership();
  await world.apply("after");
  // The limit is in ms of simulated time. The election timeout is 1,000 ms.
  expect(world.timers.now() - before).toBeLessThan(200);
});

test("the named node takes over", async () => {
  const { node } = await world.leader();
  const others = world.ids.filter((id) => id !== node.node);
  const to = others[1];
  expect(await node.transferLeadership({ to })).toEqual({ type: "transferred", leader: to });
});

test("if no node can take over, the leader continues and takes proposals again", async () => {
  const { node } = await world.leader();
  const [kept = 0, gone = 0] = world.ids.filter((id) => id !== node.node);
  world.crash(gone);
  await world.until("the leader misses it", () =>
    node.status().peers.some((peer) => peer.node === gone && !peer.connected),
  );
  expect(await node.transferLeadership({ to: world.ids.find((id) => id === gone) })).toEqual({
    type: "not-transferred",
    reason: "no-successor",
  });
  expect((await node.propose(encodeUtf8("continues"))).type).toBe("applied");
  expect(await node.transferLeadership()).toEqual({ type: "transferred", leader: kept });
});

test("only a leader can transfer leadership, and only once at a time", async () => {
  const { node } = await world.leader();
  const follower = world.running(world.ids.find((id) => id !== node.node) ?? 0).node;
  expect(await follower.transferLeadership()).toEqual({
    type: "not-transferred",
    reason: "not-leader",
  });
  const [first, second] = await Promise.all([node.transferLeadership(), node.transferLeadership()]);
  expect([first.type, second]).toEqual([
    "transferred",
    { type: "not-transferred", reason: "transferring" },
  ]);
});

test("a transfer ends as not-transferred when its node is closed", async () => {
  const { node } = await world.leader();
  const outcome = node.transferLeadership();
  await node.close();
  expect(await outcome).toEqual({ type: "not-transferred", reason: "closed" });
  expect(await node.transferLeadership()).toEqual({ type: "not-transferred", reason: "closed" });
});
