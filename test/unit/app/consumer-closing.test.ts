/** Closing a consumer or its node lets the handler finish, but does not depend on it. */
import { expect, test } from "vitest";
import type { Consumer, ConsumerContext } from "../../../src/app/index.ts";
import { hosted, record, sell, start, statusOf } from "../../support/consumers.ts";
import { till } from "../../support/till.ts";

const hang = () => new Promise(() => undefined);

test("a handler finishes its calls while its node closes, and no other begins", async () => {
  await using cluster = await start();
  const node = cluster.node(1);
  const events: string[] = [];
  const handler = async (_: unknown, { signal }: ConsumerContext) => {
    events.push("began");
    await cluster.pass(2_000);
    await node.oracle.getTs({ signal });
    events.push(`sold ${await node.machines.till.sell("", { signal })}`);
  };
  node.consume("till", "email", handler, { from: "start" });
  await sell(node, 2);
  await cluster.until("the handler runs", () => events.length === 1);
  const closed = node.close().then(() => "closed");
  expect(() => record(node, { from: "now" }, "late")).toThrow("TSO_CLOSED");
  expect(await Promise.race([closed, cluster.pass(2_900)])).toBe("closed");
  expect(events).toEqual(["began", "sold 3"]);
  const { seen } = record(await cluster.deploy(1, { till }), { from: "start" });
  await cluster.pass(1_000);
  expect(seen).toEqual([2, 3]);
});

test("a handler that is still running after three seconds is signalled", async () => {
  const warnings: string[] = [];
  await using cluster = await start(1, warnings);
  const node = cluster.node(1);
  const signals: AbortSignal[] = [];
  const handler = (_: unknown, { signal }: ConsumerContext) => {
    signals.push(signal);
    return new Promise((_, reject) => signal.addEventListener("abort", reject));
  };
  const consumer = node.consume("till", "email", handler, { from: "start" });
  await sell(node, 1);
  await cluster.until("the handler runs", () => signals.length === 1);
  const closed = consumer.close().then(() => "closed");
  expect(await Promise.race([closed, cluster.pass(2_900)])).toBeUndefined();
  expect(await Promise.race([closed, cluster.pass(400)])).toBe("closed");
  expect(signals[0]?.reason).toMatchObject({ code: "TSO_CLOSED" });
  expect(statusOf(node)).toMatchObject({ lag: 1, error: undefined });
  expect(warnings).toEqual([]);
});

test.each(["handler", "rebuild"])("a closed consumer abandons a stuck %s", async (callback) => {
  const warnings: string[] = [];
  await using cluster = await start(1, warnings);
  const node = cluster.node(1);
  await sell(node, 1);
  const options = callback === "handler" ? { from: "start" } : { rebuild: hang };
  const stuck = node.consume("till", "email", hang, options);
  await cluster.pass(1_000);
  await stuck.close();
  expect(warnings).toEqual([expect.stringMatching(`^consumer-abandoned: .*its ${callback}`)]);
  const { seen } = record(node, { from: "start" });
  await cluster.pass(1_000);
  expect(seen).toEqual([1]);
  expect(statusOf(node)?.rebuildMs).toBeUndefined();
});

test("a node whose handler is stuck competes again after it has lost the lease", async () => {
  await using cluster = await start(3);
  let attempts = 0;
  cluster.node(1).consume("till", "email", () => ++attempts === 1 && hang(), { from: "start" });
  await sell(cluster.node(1), 1);
  await cluster.until("the handler hangs", () => attempts === 1);
  cluster.partition(1, 11_000);
  await cluster.until("the change is delivered again", () => attempts === 2);
});

test("a handler can await the closing of its own consumer, and only that does not wait", async () => {
  await using cluster = await start();
  const node = cluster.node(1);
  const events: string[] = [];
  const slow = () => cluster.pass(1_000).then(() => events.push("the other has finished"));
  const other = node.consume("till", "other", slow, { from: "start" });
  const handler = async () => {
    await cluster.pass(500);
    await other.close();
    events.push("closed the other");
    await cluster.pass(10).then(() => own.close());
    events.push("closed itself");
  };
  const own: Consumer = node.consume("till", "email", handler, { from: "start" });
  await cluster.pass(1_000);
  await sell(node, 2);
  await cluster.pass(2_000);
  expect(events).toEqual(["the other has finished", "closed the other", "closed itself"]);
  expect(statusOf(node)).toMatchObject({ name: "email", lag: 1 });
  expect(await node.removeConsumer("till", "email")).toBe(true);
});

test.each([
  ["follower", "idle"],
  ["follower", "busy"],
  ["follower", "stuck"],
  ["follower", "cut off"],
  ["leader", "idle"],
  ["leader", "busy"],
])("a %s that is removed while %s gives up its consumer", async (role, state) => {
  await using cluster = await start(3);
  await sell(cluster.node(1), 50);
  const leader = cluster.node(cluster.node(1).log.status().leader ?? expect.unreachable());
  const follower = cluster.node((leader.log.node % 3) + 1);
  const old = role === "leader" ? leader : follower;
  const kept = role === "leader" ? follower : leader;
  let calls = 0;
  const handler = async () => {
    calls += 1;
    if (state === "busy") await cluster.pass(100);
    if (state === "stuck") await hang();
  };
  old.consume("till", "email", handler, { from: "start" });
  await cluster.until("the handler runs", () => calls > 0);
  const { seen } = record(kept, { from: "start" });
  if (role === "leader") await old.log.transferLeadership({ to: kept.log.node });
  await cluster.pass(1_000);
  if (state === "cut off") cluster.partition(old.log.node, 1_000);
  await kept.log.changeMembers({ type: "remove", id: old.log.node });
  await cluster.until("it knows of its removal", () => old.log.isRemoved);
  await sell(kept, 1);
  // A lease that is released is available sooner than one that expires.
  await cluster.pass(state === "stuck" ? 6_500 : 3_000);
  expect(seen.at(-1)).toBe(51);
  expect(seen[0]).toBeLessThanOrEqual(calls + 1);
  expect(statusOf(kept)).toMatchObject({ lag: 0, error: undefined });
  record(old, { from: "start" });
  expect(hosted(old).consumers.isIdle).toBe(true);
});
