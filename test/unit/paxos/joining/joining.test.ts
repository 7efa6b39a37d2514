/** Nodes that join a running cluster, and members that change, with real nodes and virtual time. */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import { FORMATS } from "../../../../src/lib/base/member-formats.ts";
import type { MemberChange } from "../../../../src/paxos/core/model/configuration.ts";
import type { ChangeOutcome } from "../../../../src/paxos/joining/admission.ts";
import { answerCodec, questionCodec } from "../../../../src/paxos/joining/messages.ts";
import type { PaxosNodeOptions } from "../../../../src/paxos/node/options.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import { NodeWorld } from "../../../support/paxos/node-world.ts";

let world: NodeWorld;
beforeEach(() => {
  world = new NodeWorld();
});
afterEach(async () => {
  await world.end();
});

const through = ["node-1:7000", "node-2:7000"];

/** As a new machine: no list of peers, and no id. */
function joining(place: number, changes: Partial<PaxosNodeOptions> = {}) {
  return world.join(place, { join: { through, address: `node-${place}:7000` }, ...changes });
}

async function change(wanted: MemberChange): Promise<ChangeOutcome> {
  const { node } = await world.leader();
  return node.changeMembers(wanted);
}

async function waitForCatchUp(place: number): Promise<void> {
  const { machine } = await world.leader();
  await world.until("it has caught up", () => {
    const joined = world.running(place);
    return joined.machine.commands.length === machine.commands.length;
  });
}

async function waitForWarning(): Promise<{ readonly text: string }> {
  const find = () => world.lines.find(({ event }) => event === "join-waits");
  await world.until("it warns that it waits", () => find() !== undefined);
  return { text: find()?.text ?? "" };
}

const roles = async (): Promise<readonly string[]> =>
  (await world.leader()).node.status().members.map(({ id, role }) => `${id} ${role}`);

describe("a new machine", () => {
  test("joins as a learner, catches up, and votes once it is promoted", async () => {
    await world.startAll();
    for (let count = 1; count <= 5; count++) await world.apply(`command ${count}`);
    await joining(4);
    await world.until("it is a member", () => world.running(4).node.node === 4);
    await waitForCatchUp(4);
    expect(await roles()).toEqual(["1 voter", "2 voter", "3 voter", "4 learner"]);
    expect(await change({ type: "promote", id: 4 as NodeId })).toMatchObject({ type: "changed" });
    expect(await roles()).toEqual(["1 voter", "2 voter", "3 voter", "4 voter"]);
    // three of four are a majority only with the new one
    const leader = (await world.leader()).node.node;
    world.crash(world.ids.find((id) => id !== leader) ?? leader);
    await world.apply("with the new one");
    await waitForCatchUp(4);
  });

  test("keeps its id when it restarts, also before it has caught up", async () => {
    await world.startAll();
    await world.apply("one");
    await joining(4);
    await world.until("it has an id", () => world.running(4).node.node === 4);
    world.crash(4);
    await joining(4);
    await world.until("it has its id again", () => world.running(4).node.node === 4);
    await waitForCatchUp(4);
    expect(await roles()).toEqual(["1 voter", "2 voter", "3 voter", "4 learner"]);
  });

  test("takes the place of a learner at its address whose disk was lost", async () => {
    await world.startAll();
    await joining(4);
    await world.until("it has an id", () => world.running(4).node.node === 4);
    world.crash(4);
    world.setDisk(4, new FaultyDisk());
    await joining(4);
    await world.until("it has an id", () => world.running(4).node.node === 5);
    expect(await roles()).toEqual(["1 voter", "2 voter", "3 voter", "5 learner"]);
  });

  test("waits without members to ask, until an operator names some", async () => {
    await world.startAll();
    await joining(4, { join: { address: "node-4:7000" } });
    await world.pass(3_000);
    expect(world.running(4).node.status().founding).toBe("unformed");
    const asker = world.network.open({
      address: "an operator",
      claim: {
        node: 9 as NodeId,
        storageId: "9".repeat(32),
        boot: 1,
        nonce: 9,
        clusterId: undefined,
        channels: [],
        formats: FORMATS,
      },
      receiver: {
        onMessage: () => undefined,
        onForming: () => undefined,
        onConnectionLost: () => undefined,
        onSendBlocked: () => undefined,
        onProblem: () => undefined,
      },
    });
    const bytes = questionCodec.encode({ type: "invite", members: through });
    const answer = await asker.ask?.({ address: "node-4:7000", bytes, timeoutMs: 1_000 });
    expect(answerCodec.decode(answer ?? new Uint8Array())).toEqual({ type: "invited" });
    await asker.close();
    await world.until("it has an id", () => world.running(4).node.node === 4);
  });

  test("names the members that it cannot ask", async () => {
    const node = await joining(4);
    await waitForWarning();
    expect(node.node.status().problems.join()).toContain("no answer from node-1:7000");
  });

  test("names its directory while it has no data and finds no cluster", async () => {
    const { node } = await joining(4);
    const { text } = await waitForWarning();
    for (const message of [text, node.status().problems.join()]) {
      expect(message).toMatch(/^\/data has no data: .*because it was started without --peers/);
    }
  });

  test("gives the reason if its host forbids a new cluster", async () => {
    const { node } = await joining(4, { foundingObstacle: "its archive has data" });
    expect(node.status().problems.join()).toContain("but its archive has data");
    expect((await waitForWarning()).text).toMatch(/but its archive has data$/);
  });

  test("does not report missing data once it has found a cluster, even one without a leader", async () => {
    await world.startAll();
    await world.apply("one");
    world.crash(2);
    world.crash(3);
    await world.pass(10_000);
    const { node } = await joining(4);
    const { text } = await waitForWarning();
    expect([text, ...node.status().problems].join()).not.toContain("no data");
  });

  test("does not report missing data if it has data", async () => {
    await world.startAll();
    await joining(4);
    await world.until("it has an id", () => world.running(4).node.node === 4);
    for (const id of [1, 2, 3, 4]) world.crash(id);
    const { node } = await joining(4);
    const { text } = await waitForWarning();
    expect([text, ...node.status().problems].join()).not.toContain("no data");
  });

  test("is told why it cannot join", async () => {
    await world.startAll();
    await world.apply("one");
    await joining(4);
    await world.until("it has an id", () => world.running(4).node.node === 4);
    await waitForCatchUp(4);
    world.crash(4);
    expect(await change({ type: "remove", id: 4 as NodeId })).toMatchObject({ type: "changed" });
    await joining(4);
    const { node } = world.running(4);
    // Its disk says that it is a member, so it learns of its removal from the others.
    await world.until("it knows", () => !node.status().members.some(({ id }) => id === 4));
    world.crash(4);
    await joining(4);
    await expect(world.expectFailure(world.running(4).node)).rejects.toThrow(
      /node 4 was removed from cluster .*: to join again, start it on an empty directory/,
    );
    world.forget(4);
  });
});

describe("a founder whose disk was lost", () => {
  test("joins with the same options, and names the command that replaces it", async () => {
    const join = {};
    for (const id of world.ids) await world.start(id, { join });
    await world.apply("one");
    const lost = 2 as NodeId;
    world.crash(lost);
    world.setDisk(lost, new FaultyDisk());
    await world.start(lost, { join });
    await world.until("it has another id", () => world.running(lost).node.node === 4);
    expect(world.lines.find(({ event }) => event === "disk-replaced")?.text).toContain(
      "`tsoracle admin replace 2 4`",
    );
    await waitForCatchUp(lost);
    expect(await change({ type: "remove", id: lost })).toMatchObject({ type: "changed" });
    expect(await change({ type: "promote", id: 4 as NodeId })).toMatchObject({ type: "changed" });
    expect(await roles()).toEqual(["1 voter", "3 voter", "4 voter"]);
    await world.apply("two");
    await waitForCatchUp(lost);
  });

  test("warns of a list that differs only if it has another address for a member", async () => {
    world = new NodeWorld(3, 20); // the entry that adds the node comes after its id
    const join = {};
    for (const id of world.ids) await world.start(id, { join });
    await world.apply("one");
    world.crash(2);
    world.setDisk(2, new FaultyDisk());
    const warnings = () => world.lines.filter(({ event }) => event === "peers-ignored");
    await world.start(2, { join });
    await world.until("it has another id", () => world.running(2).node.node === 4);
    world.crash(2); // before it has the entry that added it: it retries
    await world.start(2, { join });
    await waitForCatchUp(2);
    expect(warnings()).toEqual([]);
    world.crash(2);
    const moved = { id: 2, address: "moved-2:7000" };
    world.crash(3);
    await world.start(3, {
      join,
      peers: world.peers.map((each) => (each.id === 2 ? moved : each)),
    });
    await world.until("it is told", () => warnings().length === 1);
  });

  test("does not ask itself, though all nodes have the same list", async () => {
    const join = {};
    for (const id of world.ids) await world.start(id, { join });
    await world.apply("one");
    for (const id of [2, 3]) world.crash(id);
    world.setDisk(2, new FaultyDisk());
    await world.start(2, { join });
    const { node } = world.running(2);
    const problems = (): readonly string[] => node.status().problems;
    await world.until("a member has answered", () => problems().some((each) => /lead/.test(each)));
    await world.pass(5_000);
    expect(problems().filter((each) => each.includes("node-2"))).toEqual([]);
  });

  test("is told to use --join, even if no member has its address any more", async () => {
    await world.startAll();
    await world.apply("one");
    const leader = (await world.leader()).node.node;
    const gone = world.ids.find((id) => id !== leader) ?? leader;
    world.crash(gone);
    expect(await change({ type: "remove", id: gone })).toMatchObject({ type: "changed" });
    world.setDisk(gone, new FaultyDisk());
    const { node } = await world.start(gone);
    await expect(world.expectFailure(node)).rejects.toThrow(
      /--join \(join in an application\); see docs/,
    );
    world.forget(gone);
  });
});

describe("a change of the members", () => {
  test("is refused if it would stop the cluster or change nothing", async () => {
    await world.startAll();
    const leader = (await world.leader()).node.node;
    const [other = leader, third = leader] = world.ids.filter((id) => id !== leader);
    expect(await change({ type: "remove", id: leader })).toEqual({
      type: "not-changed",
      reason: "leader",
    });
    expect(await change({ type: "promote", id: other })).toEqual({
      type: "not-changed",
      reason: "unchanged",
    });
    expect(await world.running(other).node.changeMembers({ type: "remove", id: third })).toEqual({
      type: "not-changed",
      reason: "not-leader",
    });
    world.crash(other);
    await world.until(
      "the leader knows",
      () =>
        !world
          .running(leader)
          .node.status()
          .peers.find(({ node }) => node === other)?.connected,
    );
    expect(await change({ type: "remove", id: third })).toEqual({
      type: "not-changed",
      reason: "would-stop",
    });
  });
});

describe("a founder that restarts with the join option", () => {
  const address = "node-1:7000";
  const peers = [{ id: 1, address }];

  test.each<[string, number, Partial<PaxosNodeOptions>, string[]]>([
    ["warns if it was first tried alone", 1, {}, ["node-2:7000"]],
    ["is quiet if it still has a peer list", 1, { peers }, []],
    ["is quiet if it names only itself", 1, { join: { through: [address], address } }, []],
    ["is quiet if it names a member's alias", 3, { join: { through: ["alias:1"], address } }, []],
  ])("%s", async (_, nodes, options, ignored) => {
    world = new NodeWorld(nodes);
    for (const id of world.ids) await world.start(id);
    await world.apply("one");
    world.crash(1);
    await joining(1, options);
    await world.apply("two");
    const warnings = world.lines.filter(({ event }) => event === "join-ignored");
    expect(warnings).toMatchObject(ignored.map((join) => ({ level: "warn", join })));
  });
});
