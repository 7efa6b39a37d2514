/** M7: `PaxosNode.changeMembers` gives a member only an address at which it can be reached. */
import { afterEach, beforeEach, expect, test } from "vitest";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import type { PaxosNode } from "../../../../src/paxos/node/node.ts";
import { NodeWorld } from "../../../support/paxos/node-world.ts";

let world: NodeWorld;
let leader: PaxosNode;
let follower: NodeId;
let third: NodeId;

beforeEach(async () => {
  world = new NodeWorld();
  for (const id of world.ids) await world.start(id, { endpoint: `node-${id}:50551` });
  await world.apply("before");
  await world.pass(1_000);
  leader = (await world.leader()).node;
  [follower, third] = world.ids.filter((id) => id !== leader.node) as [NodeId, NodeId];
});
afterEach(() => world.end());

const move = (id: number, address: string) =>
  leader.changeMembers({ type: "set-address", id: id as NodeId, address });

async function expectRefused(id: number, address: string, detail: RegExp): Promise<void> {
  expect(await move(id, address)).toEqual({
    type: "not-changed",
    reason: "wrong-address",
    detail: expect.stringMatching(detail),
  });
  await world.apply("still serving");
  expect(leader.status().members.map((each) => each.address)).toEqual(
    world.peers.map((each) => each.address),
  );
}

async function stop(id: number): Promise<void> {
  await world.running(id).node.close();
  world.forget(id);
  await world.pass(100);
}

const startAt = (id: number, address: string) =>
  world.start(id, { transport: world.network.transport(address) });

async function expectToFollow(id: number): Promise<void> {
  await world.apply("after");
  await world.until("it follows", () => world.running(id).machine.commands.includes("after"));
}

test("M7: a running member does not get an address at which nothing answers", async () => {
  for (const id of [follower, leader.node]) await expectRefused(id, "typo:7000", /is running at/);
  world.crash(third);
  await expectRefused(follower, "typo:7000", /nothing answers at typo:7000/);
});

test("M7: the address of another member is refused, whether that runs or not", async () => {
  await stop(follower);
  await expectRefused(follower, `node-${third}:7000`, RegExp(`node ${third} .* answers there`));
  await world.start(follower);
  await stop(third);
  await expectRefused(follower, `node-${third}:7000`, RegExp(`is the address of node ${third}`));
});

test("M7: a node of another cluster is refused, although it has the same id", async () => {
  await stop(follower);
  world.setDisk(follower, world.disk(9));
  await world.start(follower, {
    peers: [{ id: follower, address: "other:7000" }],
    init: true,
    transport: world.network.transport("other:7000"),
  });
  await expectRefused(follower, "other:7000", RegExp(`node ${follower} \\(disk .* answers there`));
});

test.each([
  ["nowhere", /is not HOST:PORT/],
  ["0.0.0.0:7000", /other machines cannot reach/],
  ["[::0]:7000", /other machines cannot reach/],
  ["localhost:7000", /other machines cannot reach/],
])("M7: %s is refused for a member that is down", async (address, detail) => {
  await stop(follower);
  await expectRefused(follower, address, detail);
});

test("M7: a member moves first and is announced then", async () => {
  await stop(follower);
  await startAt(follower, "new:7000");
  expect(await move(follower, "new:7000")).toMatchObject({ type: "changed" });
  await expectToFollow(follower);
});

test("M7: a former leader is announced while it is down, first with a wrong address", async () => {
  const moved = leader.node;
  await stop(moved);
  await world.apply("meanwhile");
  await world.pass(1_000);
  leader = (await world.leader()).node;
  for (const address of ["typo:7000", "new:7000"]) {
    expect(await move(moved, address)).toMatchObject({ type: "changed" });
  }
  await startAt(moved, "new:7000");
  await expectToFollow(moved);
});

test("M7: a member that has only just failed is not counted for the majority", async () => {
  await stop(third);
  await world.pass(5_000);
  world.crash(follower);
  await world.until("the connection is gone", () =>
    leader.status().peers.every(({ connected }) => !connected),
  );
  expect(await move(follower, "new:7000")).toEqual({ type: "not-changed", reason: "would-stop" });
});

test("the status of a node has the endpoints of all members", () => {
  for (const id of world.ids) {
    expect(
      world
        .running(id)
        .node.status()
        .members.map(({ endpoint }) => endpoint),
    ).toEqual(world.ids.map((each) => `node-${each}:50551`));
  }
});
