/** Rolling upgrades of an application's definitions. */
import { afterEach, expect, test } from "vitest";
import { command, defineMachine, type Machines } from "../../../src/app/index.ts";
import { TestCluster, type TestClusterOptions } from "../../../src/testing/index.ts";
import { v1, v1b, v2, v2Parts } from "../../support/ledger-releases.ts";

let end = async (): Promise<void> => undefined;
afterEach(() => end());

async function start<M extends Machines>(options: TestClusterOptions<M>) {
  const cluster = await TestCluster.start(options);
  end = () => cluster.end();
  return cluster;
}

test("a new command is refused until every member has it, and the error names the others", async () => {
  const cluster = await start({ machines: { ledger: v1 } });
  await cluster.node(1).machines.ledger.issue({ id: 1 });
  await cluster.deploy(1, { ledger: v1b });
  const node = await cluster.deploy(2, { ledger: v1b });
  await expect(node.machines.ledger.reissue({ id: 2 })).rejects.toMatchObject({
    code: "TSO_NOT_ACTIVE",
    message: expect.stringContaining("node 3 "),
  });
  expect(node.status().machines).toMatchObject([
    { inactiveCommands: ["reissue"], waitingFor: [3] },
  ]);
  const last = await cluster.deploy(3, { ledger: v1b });
  expect(await last.machines.ledger.reissue({ id: 3 })).toBe(2n);
  expect(cluster.faults).toEqual([]);
});

test("a member that is down and has not reported delays an activation", async () => {
  const cluster = await start({ machines: { ledger: v1 } });
  await cluster.node(1).machines.ledger.issue({ id: 1 });
  cluster.kill(3);
  await cluster.deploy(1, { ledger: v2 });
  const node = await cluster.deploy(2, { ledger: v2 });
  await cluster.pass(5_000);
  expect(await node.machines.ledger.issue({ id: 2 })).toBe(2n);
  await expect(node.machines.ledger.reissue({ id: 3 })).rejects.toMatchObject({
    code: "TSO_NOT_ACTIVE",
  });
  expect(node.status().machines).toMatchObject([{ version: 1, waitingFor: [3] }]);
});

test("a new machine is refused until no member lacks it", async () => {
  const cluster = await start({ machines: { ledger: v1 } });
  const node = await cluster.deploy(1, { ledger: v1, other: v1 });
  await node.machines.ledger.issue({ id: 1 });
  await expect(node.machines.other.issue({ id: 2 })).rejects.toMatchObject({
    code: "TSO_NOT_ACTIVE",
  });
  for (const id of [2, 3]) await cluster.deploy(id, { ledger: v1, other: v1 });
  await cluster.pass(1_000);
  expect(await node.machines.other.issue({ id: 3 })).toBe(2n);
});

test("a version migrates once all members have it, and a restart replays each entry with its own", async () => {
  const cluster = await start({ machines: { ledger: v1b } });
  await cluster.node(1).machines.ledger.issue({ id: 10 });
  const node = await cluster.deploy(1, { ledger: v2 });
  await node.machines.ledger.issue({ id: 20 });
  await cluster.until("the upgraded node leads", async () => {
    const leader = await cluster.serves();
    if (leader !== 1) await cluster.node(leader).log.transferLeadership({ to: node.log.node });
    return leader === 1;
  });
  await cluster.pass(1_500);
  expect(cluster.faults).toEqual([]);
  await expect(node.read(({ ledger }) => ledger.numbers.size)).rejects.toMatchObject({
    code: "TSO_NOT_ACTIVE",
  });
  for (const id of [2, 3]) await cluster.deploy(id, { ledger: v2 });
  await cluster.until("version 2 is active", () => node.status().machines[0]?.version === 2);
  await node.machines.ledger.issue({ id: 30 });
  const restarted = await cluster.deploy(1, { ledger: v2 });
  expect(
    await restarted.read(({ ledger }) => [
      ledger.records.values().map(({ version }) => version),
      ledger.numbers.keys(),
    ]),
  ).toEqual([
    [1, 1, 2],
    [10, 20, 30],
  ]);
});

test("a node without a definition that its log needs stops, until `previous` can be dropped", async () => {
  const cluster = await start({ machines: { ledger: v1b }, core: { snapshotEntries: 50 } });
  await cluster.node(1).machines.ledger.issue({ id: 0 });
  for (const id of cluster.ids) await cluster.deploy(id, { ledger: v2 });
  const status = () => cluster.node(1).status().machines[0];
  await cluster.until("version 2 is active", () => status()?.version === 2);
  await cluster.pass(2_000);
  expect(status()?.canDropPrevious).toBe(false);
  const alone = defineMachine(v2Parts);
  for (const [ledger, missing] of [
    [alone, "version 1"],
    [v1b, "version 2"],
  ] as const) {
    await cluster.deploy(3, { ledger }).catch(() => undefined);
    await cluster.until("node 3 has stopped", () => !cluster.isRunning(3));
    expect(cluster.faults.splice(0)).toEqual([
      expect.stringMatching(`TSO_WRONG_FORMAT.*${missing}`),
    ]);
  }
  await cluster.deploy(3, { ledger: v2 });
  await cluster.until("previous can be dropped", () => status()?.canDropPrevious);
  for (const id of cluster.ids) {
    const node = await cluster.deploy(id, { ledger: alone });
    expect(await node.machines.ledger.issue({ id })).toBe(BigInt(id + 1));
  }
  expect(cluster.faults).toEqual([]);
});

test("a failing migration is reported and stays out of the log, so that a fixed one can follow", async () => {
  const broken = defineMachine({
    ...v2Parts,
    previous: v1b,
    migrate({ records }) {
      records.delete(1n);
      throw new Error("not yet");
    },
  });
  const cluster = await start({ machines: { ledger: v1b } });
  await cluster.node(1).machines.ledger.issue({ id: 1 });
  for (const id of cluster.ids) await cluster.deploy(id, { ledger: broken });
  await cluster.pass(5_000);
  expect(cluster.node(await cluster.serves()).status().problems).toEqual([
    expect.stringContaining("not yet"),
  ]);
  expect(await cluster.node(1).machines.ledger.issue({ id: 2 })).toBe(2n);
  for (const id of cluster.ids) await cluster.deploy(id, { ledger: v2 });
  await cluster.pass(5_000);
  const node = await cluster.deploy(1, { ledger: v2 });
  expect(await node.read(({ ledger }) => ledger.numbers.keys())).toEqual([1, 2]);
  expect(new Set(await cluster.states()).size).toBe(1);
});

test("a corrected migration applies on members that still have the failing one", async () => {
  const broken = defineMachine({ ...v2Parts, previous: v1b, migrate: () => expect.unreachable() });
  const cluster = await start({ machines: { ledger: v1b } });
  await cluster.node(1).machines.ledger.issue({ id: 1 });
  const others = [
    await cluster.deploy(2, { ledger: broken }),
    await cluster.deploy(3, { ledger: broken }),
  ];
  const fixed = await cluster.deploy(1, { ledger: v2 });
  await cluster.until("version 2 is active", async () => {
    const leader = await cluster.serves();
    if (leader !== 1) await cluster.node(leader).log.transferLeadership({ to: fixed.log.node });
    return fixed.status().machines[0]?.version === 2;
  });
  for (const node of others) {
    expect(await node.read(({ ledger }) => ledger.numbers.entries())).toEqual([[1, 1n]]);
  }
});

test("a learner with an older release does not withdraw a command, even once it is dead", async () => {
  const cluster = await start({ machines: { ledger: v1b } });
  const { reissue } = cluster.node(1).machines.ledger;
  await reissue({ id: 1 });
  const learner = await cluster.join({ ledger: v1 });
  await cluster.pass(3_000);
  expect(await reissue({ id: 2 })).toBe(2n);
  expect(await cluster.node(learner).read(({ ledger }) => ledger.records.size)).toBe(2);
  cluster.kill(learner);
  cluster.handOver();
  await cluster.pass(2_000);
  expect(await reissue({ id: 3 })).toBe(3n);
});

test("a table that a version deleted is empty when a later release declares it again", async () => {
  const cluster = await start({ machines: { ledger: v1 }, nodes: 1 });
  await cluster.node(1).machines.ledger.issue({ id: 1 });
  const next = { version: 2, previous: v1, commands: {} };
  const without = await cluster.deploy(1, {
    ledger: defineMachine({ ...next, state: {}, dropped: ["records"] }),
  });
  await cluster.until("version 2 is active", () => without.status().machines[0]?.version === 2);
  const node = await cluster.deploy(1, { ledger: defineMachine({ ...next, state: v1.state }) });
  expect(await node.read(({ ledger }) => ledger.records.size)).toBe(0);
});

test("a command that a new version takes over unchanged keeps its schema", async () => {
  const never = { "~standard": { validate: () => ({ issues: [{ message: "no" }] }) } };
  const previous = defineMachine({
    state: {},
    commands: { run: command(never, () => 1) },
  });
  const next = defineMachine({
    version: 2,
    previous,
    state: {},
    commands: { ...previous.commands },
  });
  const cluster = await start({ machines: { next }, nodes: 1 });
  await expect(cluster.node(1).machines.next.run(1)).rejects.toMatchObject({
    code: "TSO_INVALID_ARGUMENT",
  });
});
