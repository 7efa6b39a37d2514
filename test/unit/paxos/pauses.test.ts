/** `PaxosNode.pause` (E7) on a simulated network. A leader whose links are held seems blocked. */
import { afterEach, expect, test } from "vitest";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { NodeWorld } from "../../support/paxos/node-world.ts";

let world: NodeWorld;
afterEach(() => world.end());

async function start(nodes = 3) {
  world = new NodeWorld(nodes);
  for (const id of world.ids) await world.start(id);
  await world.apply("first");
  await world.pass(300);
  if (nodes > 1) await world.running(nodes).node.transferLeadership();
  const { node } = await world.leader();
  const led = node.status().epoch ?? epoch(0n);
  const others = world.ids.filter((id) => id !== node.node);
  return {
    node,
    led,
    silence: (isHeld: boolean) => {
      for (const id of others) {
        world.network.hold(`node-${node.node}:7000`, `node-${id}:7000`, isHeld);
      }
    },
    isReplaced: () => others.some((id) => world.running(id).node.status().epoch !== undefined),
  };
}

test.each([1, 3])("work runs only in the given epoch, on %i nodes", async (nodes) => {
  const { node, led } = await start(nodes);
  expect(await node.pause(led, Number.POSITIVE_INFINITY, async () => "ran")).toBe("ran");
  expect(await node.pause(epoch(led + 1n), 1_000, async () => "ran")).toBeUndefined();
});

test("work does not run without a quorum", async () => {
  const { node, led, silence } = await start();
  silence(true);
  expect(await node.pause(led, 60_000, async () => "ran")).toBeUndefined();
});

test("followers wait for the announced time and no longer, also after a nested pause", async () => {
  const { node, led, silence, isReplaced } = await start();
  const seen = await node.pause(led, 5_000, async () => {
    await node.pause(led, 60_000, async () => undefined);
    await world.pass(50);
    silence(true);
    await world.pass(4_900);
    const during = isReplaced();
    await world.pass(3_000);
    return [during, isReplaced()];
  });
  expect(seen).toEqual([false, true]);
});

test("a pause ends when its work throws", async () => {
  const { node, led, silence, isReplaced } = await start();
  await expect(node.pause(led, 60_000, () => Promise.reject(new Error("x")))).rejects.toThrow("x");
  await world.pass(50);
  silence(true);
  await world.pass(3_000);
  expect(isReplaced()).toBe(true);
});

test.each(["dies", "closes"])("a paused leader that %s is replaced quickly", async (how) => {
  const { node, led, isReplaced } = await start();
  await node.pause(led, 60_000, async () =>
    how === "dies" ? world.crash(node.node) : node.close(),
  );
  await world.pass(500);
  expect(isReplaced()).toBe(true);
});
