/**
 * M9: two of three disks are lost. The third continues as a new cluster, with real nodes and
 * virtual time, and other machines join it.
 */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import type { MemberChange } from "../../../../src/paxos/core/model/configuration.ts";
import { appendAsLoneVoter } from "../../../../src/paxos/storage/offline/lone-append.ts";
import { loneVoter } from "../../../../src/paxos/storage/offline/lone-voter.ts";
import {
  prepareReplacement,
  replaceDirectory,
} from "../../../../src/paxos/storage/offline/replaced-directory.ts";
import { withStoppedWal } from "../../../../src/paxos/storage/offline/stopped-wal.ts";
import { openWal } from "../../../../src/paxos/storage/wal.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import { NodeWorld } from "../../../support/paxos/node-world.ts";

const NOW_MS = Date.UTC(2030, 0, 1);

let world: NodeWorld;
beforeEach(() => {
  world = new NodeWorld();
});
afterEach(() => world.end());

/** Cuts the power of all nodes, and replaces every disk but one. */
async function loseMajority(left: NodeId): Promise<void> {
  for (const id of [1, 2, 3, 4]) if (world.isRunning(id)) world.crash(id);
  for (const id of world.ids) if (id !== left) world.setDisk(id, new FaultyDisk());
  const disk = world.disk(left);
  await withStoppedWal({ directory: "/data", disk }, async (log) => {
    const address = `node-${left}:7000`;
    const commandsOf = () => [encodeUtf8("recovered")];
    const content = await loneVoter(log, { address, nowMs: NOW_MS, commandsOf });
    await prepareReplacement(disk, "/data", { ...content, command: "recover" });
    await replaceDirectory(disk, "/data");
  });
}

async function append(id: number, commands: readonly string[]): Promise<void> {
  const storage = await openWal({ directory: "/data", node: id, disk: world.disk(id) });
  try {
    await appendAsLoneVoter(storage, NOW_MS, () => commands.map(encodeUtf8));
  } finally {
    await storage.close();
  }
}

async function change(wanted: MemberChange): Promise<void> {
  for (let attempt = 0; attempt < 100; attempt++) {
    const outcome = await (await world.leader()).node.changeMembers(wanted);
    if (outcome.type === "changed") return;
    await world.pass(100);
  }
  throw new Error(`${JSON.stringify(wanted)} was refused 100 times`);
}

const commandsOf = (id: number): readonly string[] => world.running(id).machine.commands;

describe.each([
  ["its whole log", 100_000],
  ["a snapshot and the log after it", 8],
])("recovery from %s", (_, snapshotEntries) => {
  const core = { snapshotEntries, snapshotBytes: 2 ** 30 };

  test.each([1, 2, 3] as NodeId[])(
    "of node %s keeps everything that was acknowledged there",
    async (left) => {
      for (const id of world.ids) await world.start(id, { core });
      for (let count = 1; count <= 20; count++) await world.apply(`command ${count}`);
      await world.until("it has all", () => commandsOf(left).length === 20);
      const before = [...commandsOf(left)];
      await loseMajority(left);

      await world.start(left, { core });
      await world.apply("later");
      expect(commandsOf(left)).toEqual([...before, "recovered", "later"]);
      expect((await world.leader()).node.status().epoch).toBeGreaterThan(
        BigInt(NOW_MS * 1_000) << 64n,
      );

      // the machines of before, with empty disks
      const others = world.ids.filter((id) => id !== left);
      for (const [index, id] of others.entries()) {
        const join = { through: [`node-${left}:7000`], address: `node-${id}:7000` };
        await world.join(id, { core, join });
        const joined = (4 + index) as NodeId;
        await world.until("it has joined", () => world.running(id).node.node === joined);
        await world.until("it has all", () => commandsOf(id).length === commandsOf(left).length);
        await change({ type: "promote", id: joined });
      }
      world.crash(left);
      await world.apply("without the first");
      for (const id of others) {
        await world.until("it has all", () => commandsOf(id).length === 23);
        expect(commandsOf(id)).toEqual([...before, "recovered", "later", "without the first"]);
      }
    },
  );

  test("and commands that are appended later reach a learner that had joined", async () => {
    for (const id of world.ids) await world.start(id, { core });
    await world.apply("one");
    await world.until("it has all", () => commandsOf(1).length === 1);
    await loseMajority(1 as NodeId);
    await world.start(1, { core });
    const join = { through: ["node-1:7000"], address: "node-2:7000" };
    await world.join(2, { core, join });
    await world.apply("served");
    await world.until("it has all", () => commandsOf(2).length === 3);
    world.crash(1);

    // more than one write
    const appended = Array.from({ length: 70 }, (_, at) => `appended ${at}`);
    await append(1, appended);
    await world.start(1, { core });
    await world.apply("later");
    await world.until("it has all", () => commandsOf(2).length === 74);
    for (const id of [1, 2]) {
      expect(commandsOf(id)).toEqual(["one", "recovered", "served", ...appended, "later"]);
    }
  });

  test("of a node that had replaced another", async () => {
    for (const id of world.ids) await world.start(id, { core });
    await world.apply("one");
    await world.join(4, { core, join: { through: ["node-1:7000"], address: "node-4:7000" } });
    await world.until("it has joined", () => world.running(4).node.node === 4);
    await change({ type: "promote", id: 4 as NodeId });
    for (let count = 2; count <= 20; count++) await world.apply(`command ${count}`);
    await world.until("it has all", () => commandsOf(4).length === 20);
    await loseMajority(4 as NodeId);
    await world.join(4, { core, join: { through: [], address: "node-4:7000" } });
    await world.apply("later");
    await world.join(1, { core, join: { through: ["node-4:7000"], address: "node-1:7000" } });
    await world.until("it has all", () => commandsOf(1).length === 22);
    expect(commandsOf(1)).toEqual(commandsOf(4));
    expect(world.running(1).node.node).toBe(5);
  });
});

test("nothing is appended to the log of a node that is not the only voter", async () => {
  for (const id of world.ids) await world.start(id);
  await world.apply("one");
  for (const id of world.ids) world.crash(id);
  await expect(append(1, ["two"])).rejects.toThrow("is not the only voter");
});
