/**
 * Nodes whose directories have new addresses of the members. Votes are counted by disk, so a wrong
 * address costs connections, and perhaps a leader.
 */
import { afterEach, expect, test } from "vitest";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import { writeNewAddresses } from "../../../../src/paxos/storage/new-addresses.ts";
import { NodeWorld } from "../../../support/paxos/node-world.ts";

const IDS = [1, 2, 3] as const;

let world: NodeWorld;
afterEach(() => world.end());

const moved = (id: number): string => `moved-${id}:7000`;

/** Three nodes that have applied "before", and are stopped. */
async function stoppedCluster(): Promise<string> {
  world = new NodeWorld();
  await world.startAll();
  await world.apply("before");
  const { clusterId = "" } = world.running(1).node.status();
  for (const id of IDS) await stop(id);
  return clusterId;
}

async function stop(id: number): Promise<void> {
  await world.running(id).node.close();
  world.forget(id);
}

/** What `tsoracle set-addresses` does on node `id`. */
async function setAddresses(
  id: number,
  clusterId: string,
  addresses: readonly string[],
): Promise<void> {
  const list = addresses.map((address, index) => ({ id: (index + 1) as NodeId, address }));
  await writeNewAddresses(world.disk(id), "/data", { clusterId, version: 1, list });
}

/** Each listens at its new address. */
async function startMoved(): Promise<void> {
  for (const id of IDS) await world.start(id, { transport: world.network.transport(moved(id)) });
}

const commandsOf = (id: number): readonly string[] => world.running(id).machine.commands;

async function allHave(...commands: readonly string[]): Promise<void> {
  await world.until(`all have ${commands}`, () =>
    IDS.every((id) => commandsOf(id).length >= commands.length),
  );
  for (const id of IDS) expect(commandsOf(id)).toEqual(commands);
}

test("all nodes have moved: they continue, and report where they are", async () => {
  const clusterId = await stoppedCluster();
  const addresses = IDS.map(moved);
  for (const id of IDS) await setAddresses(id, clusterId, addresses);
  await startMoved();
  await world.apply("after");
  await allHave("before", "after");
  for (const id of IDS) {
    const { members, peers } = world.running(id).node.status();
    expect(members.map(({ address }) => address)).toEqual(addresses);
    expect(peers.map(({ address }) => address)).toEqual(
      addresses.filter((_, index) => index !== id - 1),
    );
  }
  expect(world.lines).toContainEqual(
    expect.objectContaining({
      event: "peers-ignored",
      members: "1=moved-1:7000,2=moved-2:7000,3=moved-3:7000",
    }),
  );
});

test("M7: a later change of the members keeps the new addresses", async () => {
  const clusterId = await stoppedCluster();
  for (const id of IDS) await setAddresses(id, clusterId, IDS.map(moved));
  await startMoved();
  await world.join(4, { join: { through: [moved(1)], address: "node-4:7000" } });
  await world.until("it has joined", () => world.running(1).node.status().members.length === 4);
  const { members } = world.running(1).node.status();
  expect(members.map(({ address }) => address)).toEqual([...IDS.map(moved), "node-4:7000"]);
  await world.apply("after");
  await allHave("before", "after");
});

test("a node that gets the configuration with a snapshot keeps to its new addresses", async () => {
  const core = { snapshotEntries: 5 };
  world = new NodeWorld();
  for (const id of IDS) await world.start(id, { core });
  await world.apply("0");
  const { clusterId = "" } = world.running(1).node.status();
  await stop(3);
  const commands = Array.from({ length: 40 }, (_, index) => `${index}`);
  for (const command of commands.slice(1)) await world.apply(command);
  await world.until("the log begins later", () =>
    [1, 2].every((id) => (world.running(id).node.status().compactedThrough ?? 0) > 5),
  );
  for (const id of [1, 2]) await stop(id);
  for (const id of IDS) await setAddresses(id, clusterId, IDS.map(moved));
  for (const id of IDS) {
    await world.start(id, { core, transport: world.network.transport(moved(id)) });
  }
  await world.until("node 3 has it", () =>
    world.lines.some(({ event }) => event === "snapshot-installed"),
  );
  await world.apply("after");
  await allHave(...commands, "after");
  expect(
    world
      .running(3)
      .node.status()
      .peers.map(({ address }) => address),
  ).toEqual([1, 2].map(moved));
});

test("nodes that have moved before their cluster was formed still form it", async () => {
  world = new NodeWorld(3, 50);
  await world.startAll();
  const foundings = (): readonly string[] =>
    IDS.map((id) => world.running(id).node.status().founding);
  await world.until("all have pledged, and not all know it", () => {
    const found = foundings();
    return !found.includes("unformed") && found.includes("pledged");
  });
  const { clusterId = "" } = world.running(1).node.status();
  for (const id of IDS) world.crash(id);
  for (const id of IDS) await setAddresses(id, clusterId, IDS.map(moved));
  await startMoved();
  await world.apply("first");
  await allHave("first");
  expect(foundings()).toEqual(["formed", "formed", "formed"]);
});

test("without new addresses none of them reaches another", async () => {
  await stoppedCluster();
  await startMoved();
  await world.pass(60_000);
  expect(IDS.map((id) => world.running(id).node.status().epoch)).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
});

test.each<readonly [string, readonly (readonly string[] | undefined)[]]>([
  ["one node has a wrong address of another", [[1, 9, 3].map(moved), undefined, undefined]],
  ["one node takes two others for each other", [[1, 3, 2].map(moved), undefined, undefined]],
  ["one node has no new addresses", [[], undefined, undefined]],
])("%s: the cluster continues, and is complete once that is fixed", async (_, wrong) => {
  const clusterId = await stoppedCluster();
  const right = IDS.map(moved);
  for (const [index, addresses = right] of wrong.entries()) {
    if (addresses.length > 0) await setAddresses(index + 1, clusterId, addresses);
  }
  await startMoved();
  await world.apply("one");
  await world.apply("two");
  await stop(1);
  await setAddresses(1, clusterId, right);
  await world.start(1, { transport: world.network.transport(moved(1)) });
  await world.apply("three");
  await allHave("before", "one", "two", "three");
});

test("every node has other addresses: no two lead at a time, and nothing is lost", async () => {
  const clusterId = await stoppedCluster();
  const lists = [
    [1, 2, 9],
    [9, 2, 3],
    [1, 9, 3],
  ]; // 1 reaches 2, 2 reaches 3, and 3 reaches 1
  for (const [index, list] of lists.entries()) {
    await setAddresses(index + 1, clusterId, list.map(moved));
  }
  await startMoved();
  await world.pass(60_000);
  expect(
    IDS.filter((id) => world.running(id).node.status().epoch !== undefined).length,
  ).toBeLessThan(2);
  for (const id of IDS) {
    await stop(id);
    await setAddresses(id, clusterId, IDS.map(moved));
  }
  await startMoved();
  await world.apply("after");
  await allHave("before", "after");
});
