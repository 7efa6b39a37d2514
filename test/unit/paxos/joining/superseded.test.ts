/** M10: nodes of an old cluster come back after a recovery, with real nodes and virtual time. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import { readLineage } from "../../../../src/paxos/storage/lineage.ts";
import { loneVoter } from "../../../../src/paxos/storage/offline/lone-voter.ts";
import {
  prepareReplacement,
  replaceDirectory,
} from "../../../../src/paxos/storage/offline/replaced-directory.ts";
import { withStoppedWal } from "../../../../src/paxos/storage/offline/stopped-wal.ts";
import { concealClusterId } from "../../../../src/paxos/transport/peer-admission.ts";
import { NodeWorld } from "../../../support/paxos/node-world.ts";
import { createOldTransport } from "../../../support/paxos/old-release.ts";

let world: NodeWorld;
beforeEach(async () => {
  world = new NodeWorld();
  await world.startAll();
  await world.apply("before");
  await world.pass(500);
  for (const id of world.ids) world.crash(id);
});
afterEach(() => world.end());

const at = (place: number): string => `node-${place}:7000`;

async function recover(place: number, address = at(place)): Promise<void> {
  const disk = world.disk(place);
  await withStoppedWal({ directory: "/data", disk }, async (log) => {
    const content = await loneVoter(log, { address, nowMs: 0, commandsOf: () => [] });
    await prepareReplacement(disk, "/data", { ...content, command: "recover" });
    await replaceDirectory(disk, "/data");
  });
}

/** Starts the machine with the disk `place` at `address`, as a member that joins. */
async function join(place: number, through: string, address = at(place)): Promise<NodeId> {
  const transport = world.network.transport(address);
  const { node } = await world.join(place, { join: { through: [through], address }, transport });
  await world.until("it is a member", () =>
    node.status().members.some(({ id }) => id === node.node),
  );
  return node.node;
}

/** Survivor 1 continues at an address that the old nodes do not know. */
async function recoverElsewhere(): Promise<void> {
  await recover(1, at(8));
  await world.start(1, { transport: world.network.transport(at(8)) });
}

/** Like `recoverElsewhere`, but the new cluster lists its predecessor as a restored one does. */
async function restoreElsewhere(): Promise<void> {
  const disk = world.disk(1);
  await withStoppedWal({ directory: "/data", disk }, async (log) => {
    const content = await loneVoter(log, { address: at(8), nowMs: 0, commandsOf: () => [] });
    const predecessor = concealClusterId(content.predecessor ?? "");
    await prepareReplacement(disk, "/data", { ...content, predecessor, command: "restore" });
    await replaceDirectory(disk, "/data");
  });
  await world.start(1, { transport: world.network.transport(at(8)) });
}

async function stop(place: number): Promise<void> {
  await world.running(place).node.close();
  world.forget(place);
}

async function expectToStop(place: number): Promise<void> {
  const { node } = world.running(place);
  await world.until("it stops", () => node.status().role === "stopped");
  const error = {
    code: "TSO_INVALID_OPTION",
    message: expect.stringMatching(
      /was replaced by cluster .*SUPERSEDED prevents the node from starting/,
    ),
  };
  await expect(world.expectFailure(node)).rejects.toMatchObject(error);
  world.crash(place); // the marker is durable by now
  await expect(world.start(place)).rejects.toMatchObject(error);
}

async function expectToRun(...places: readonly number[]): Promise<void> {
  await world.pass(5_000);
  for (const place of places) {
    expect(world.running(place).node.status().lastFault).toBeUndefined();
    expect(await world.disk(place).list("/data")).not.toContain("SUPERSEDED");
  }
}

test("M10: an old majority stops before it leads, and cannot be started or recovered", async () => {
  await recover(1);
  await world.startAll();
  const outcome = world.running(2).node.propose(encodeUtf8("twice"));
  for (const id of [2, 3]) await expectToStop(id);
  expect(await outcome).toMatchObject({ type: "not-applied" });
  await expect(recover(2)).rejects.toThrow("SUPERSEDED");
  await expectToRun(1);
  await world.apply("after");
});

test("M10: an old majority that serves already stops when the partition heals", async () => {
  await recover(1);
  for (const id of [2, 3]) await world.start(id);
  await world.apply("in the old cluster");
  await world.start(1);
  for (const id of [2, 3]) await expectToStop(id);
  await expectToRun(1);
});

test("M10: an old node stops when it dials a member that joined later and was restarted alone", async () => {
  await recoverElsewhere();
  await join(4, at(8), at(3));
  await world.pass(100);
  for (const place of [1, 4]) await stop(place);
  await join(4, at(8), at(3));
  await world.start(2);
  await expectToStop(2);
  await expectToRun(4);
});

test.each([
  ["recovered", recoverElsewhere],
  ["restored", restoreElsewhere],
])("M10, I8: a node that is too old stops when it dials a %s cluster", async (_, replace) => {
  await replace();
  await join(4, at(8), at(3));
  await world.start(2, { transport: createOldTransport(world, 2) });
  await expectToStop(2);
  await expectToRun(1, 4);
});

test("M10, I8: an old node stops when it dials a recovered cluster that is too old", async () => {
  await recover(1);
  await world.start(1, { transport: createOldTransport(world, 1) });
  await world.start(2);
  await expectToStop(2);
  await expectToRun(1);
});

test("M10: an old node stops when a member that joined later dials it", async () => {
  await recoverElsewhere();
  await join(4, at(8));
  await join(5, at(8), at(3));
  await world.pass(100);
  for (const place of [1, 5]) await stop(place);
  await world.start(3);
  await expectToStop(3);
  await expectToRun(4);
});

test("M10: an old node stops when it dials a member that joined a restored cluster", async () => {
  await restoreElsewhere();
  await join(4, at(8), at(3));
  await world.start(2);
  await expectToStop(2);
  await expectToRun(1, 4);
});

test("M10: a restored cluster on other addresses does not stop the nodes that it dials", async () => {
  await restoreElsewhere();
  await join(4, at(8), at(3));
  await stop(4);
  for (const place of [2, 3]) await world.start(place);
  await expectToRun(1, 2, 3);
  expect(world.lines).toContainEqual(
    expect.objectContaining({ node: 3, text: expect.stringContaining("dialled node 4") }),
  );
});

test("M10: a second recovery, on a member that joined, stops the nodes of both older clusters", async () => {
  await recover(1);
  await world.start(1);
  await join(4, at(1), at(3));
  await world.pass(500);
  for (const place of [1, 4]) await stop(place);
  await recover(4, at(3));
  await join(4, at(3), at(3));
  for (const place of [2, 1]) {
    await world.start(place);
    await expectToStop(place);
  }
  await expectToRun(4);
});

test("M10: survivors that were recovered separately do not stop each other, and report the conflict", async () => {
  for (const place of [1, 2]) await recover(place);
  await world.start(1);
  await join(4, at(1), at(2));
  await stop(4);
  await world.start(2);
  await expectToRun(1, 2);
  for (const node of [1, 2]) {
    expect(world.lines).toContainEqual(
      expect.objectContaining({ node, text: expect.stringContaining("Both were recovered from") }),
    );
  }
});

test("M10: a cluster that is not related keeps running", async () => {
  await recover(1);
  await world.start(1);
  await join(4, at(1), at(5));
  await stop(4);
  await world.start(5, { peers: `5=${at(5)}`, init: true });
  await expectToRun(1, 5);
  expect(world.lines).toContainEqual(expect.objectContaining({ node: 5, event: "peer-problem" }));
});

test("M10: a recovery that was cut off before it sealed the old files stops no node", async () => {
  const disk = world.disk(1);
  await withStoppedWal({ directory: "/data", disk }, async (log) => {
    const content = await loneVoter(log, { address: at(1), nowMs: 0, commandsOf: () => [] });
    await prepareReplacement(disk, "/data", { ...content, command: "recover" });
  });
  await world.startAll();
  await expectToRun(1, 2, 3);
  const { node, storage } = world.running(1);
  expect(storage.lineage?.predecessorsOf(node.status().clusterId ?? "")).toEqual([]);
});

test("M10: a node stops even if its marker cannot be written, and reports the failure", async () => {
  await recover(1);
  const { node } = await world.start(2);
  await world.pass(100);
  world.disk(2).powerCut("drops");
  await world.start(1);
  await world.until("it stops", () => node.status().role === "stopped");
  await expect(world.expectFailure(node)).rejects.toThrow("No marker file could be written");
});

test("M10: a torn line of predecessors does not corrupt later lines", async () => {
  const [own, first, second] = ["a", "b", "c"].map((digit) => digit.repeat(32)) as [
    string,
    string,
    string,
  ];
  const disk = world.disk(1);
  const file = await disk.create("/data/PREDECESSORS");
  await file.write(encodeUtf8(`cluster ${own} succeeds cluster ${first.slice(0, 9)}`), 0);
  await file.close();
  await (await readLineage(disk, "/data")).addPredecessors(own, [second]);
  expect((await readLineage(disk, "/data")).predecessorsOf(own)).toEqual([second]);
});

test.each([
  ["recovered", recoverElsewhere],
  ["restored", restoreElsewhere],
])("a %s node with the join option is not told to use an empty directory", async (_, replace) => {
  await replace();
  await stop(1);
  await join(1, at(2), at(8));
  await world.apply("after");
  expect(world.lines.filter(({ event }) => event === "join-ignored")).toEqual([]);
});
