/** I8: peers whose release is too old, with real nodes and virtual time. */
import { afterEach, beforeEach, expect, test } from "vitest";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { answerCodec, questionCodec } from "../../../src/paxos/joining/messages.ts";
import { addressOf, NodeWorld } from "../../support/paxos/node-world.ts";
import { createOldTransport, OLD_FORMATS } from "../../support/paxos/old-release.ts";
import { identityOf, ReceivedLog } from "../../support/wire/peer-raw.ts";

/** The release through which such a peer must be upgraded. */
const REMEDY = /\b0\.12\.0\b/;

let world: NodeWorld;
beforeEach(() => {
  world = new NodeWorld();
});
afterEach(() => world.end());

const startOld = (id: number) => world.start(id, { transport: createOldTransport(world, id) });

function expectRemedyInLog(node: number, peer: number): void {
  const line = { node, level: "warn", event: "peer-problem", peer, fault: "wrong-version" };
  expect(world.lines).toContainEqual({ ...line, text: expect.stringMatching(REMEDY) });
}

function expectRemedyInStatus(node: number, peer: number): void {
  const { peers } = world.running(node).node.status();
  expect(peers.find((each) => each.node === peer)).toMatchObject({
    connected: false,
    problem: expect.stringMatching(REMEDY),
  });
}

async function formAndStop(): Promise<void> {
  await world.startAll();
  await world.apply("before");
  await world.pass(500);
  for (const id of world.ids) world.crash(id);
}

test("I8: a member that is too old receives nothing until it is upgraded, and the others serve", async () => {
  await formAndStop();
  for (const id of [1, 2]) await world.start(id);
  const old = await startOld(3);
  await world.apply("without it");
  await world.pass(5_000);
  expect(old.machine.commands).not.toContain("without it");
  for (const id of [1, 2]) {
    expectRemedyInLog(id, 3);
    expectRemedyInStatus(id, 3);
  }
  expectRemedyInStatus(3, 1);

  world.crash(3);
  const upgraded = await world.start(3);
  await world.until("it catches up", () => upgraded.machine.commands.includes("without it"));
});

test.each([
  { direction: "dials", from: 3, to: 1 },
  { direction: "is dialled", from: 1, to: 3 },
])("I8: a peer that is too old is refused if it only $direction", async ({ from, to }) => {
  const open = (id: number) => {
    const received = new ReceivedLog();
    const claim = id === 3 ? { ...identityOf(id), formats: OLD_FORMATS } : identityOf(id);
    const transport = world.network.open({ claim, receiver: received, address: addressOf(id) });
    return { received, transport };
  };
  const ends = new Map([1, 3].map((id) => [id, open(id)]));
  const dialler = ends.get(from)?.transport;
  dialler?.setPeers(new Map([[to as NodeId, addressOf(to)]]));
  await world.pass(5_000);
  expect(dialler?.links()).toMatchObject([{ open: [] }]);
  expect(ends.get(1)?.received.problems).toEqual([
    { node: 3, fault: "wrong-version", detail: expect.stringMatching(REMEDY) },
  ]);
  for (const { transport } of ends.values()) await transport.close();
});

test("I8: no cluster forms with a founder that is too old", async () => {
  for (const id of [1, 2]) await world.start(id);
  await startOld(3);
  await world.pass(10_000);
  for (const id of world.ids) expect(world.running(id).node.status().founding).toBe("unformed");
  expectRemedyInLog(1, 3);
  expectRemedyInStatus(1, 3);

  world.crash(3);
  await world.start(3);
  await world.apply("formed");
});

test("I8: a node that is too old cannot join, and the leader logs the reason", async () => {
  await world.startAll();
  const { node: leader } = await world.leader();
  const address = addressOf(4);
  const claim = { ...identityOf(4), formats: OLD_FORMATS };
  await using joiner = world.network.open({ claim, receiver: new ReceivedLog(), address });
  const bytes = questionCodec.encode({
    type: "join",
    node: 0 as NodeId,
    storageId: claim.storageId,
    address,
    channels: [],
    formats: OLD_FORMATS,
  });
  const answer = await joiner.ask?.({ address: addressOf(leader.node), bytes, timeoutMs: 1_000 });
  const reason = expect.stringMatching(/\bformat 12\b/);
  expect(answerCodec.decode(answer ?? new Uint8Array())).toEqual({
    type: "refused",
    kind: "final",
    detail: reason,
  });
  expect(leader.status().members).toHaveLength(3);
  expect(world.lines).toContainEqual(
    expect.objectContaining({ node: leader.node, event: "peer-notice", address, text: reason }),
  );
});

test("I8: a node that joins a cluster that is too old catches up only after its upgrade", async () => {
  world = new NodeWorld(1);
  await world.start(1, { init: true, transport: createOldTransport(world, 1) });
  await world.apply("before");
  const join = { through: [addressOf(1)], address: addressOf(2) };
  const joined = await world.join(2, { join });
  await world.pass(10_000);
  expect(joined.machine.commands).toEqual([]);
  expectRemedyInLog(2, 1);
  expectRemedyInStatus(2, 1);

  world.crash(1);
  await world.start(1);
  await world.until("it catches up", () => joined.machine.commands.includes("before"));
});
