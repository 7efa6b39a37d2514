/** Starts after which a program would silently see or keep the wrong state. */
import { expect, test } from "vitest";
import { defineMachine, table } from "../../../../src/app/index.ts";
import { TestCluster } from "../../../../src/testing/index.ts";
import { TallyMachine } from "../../../support/paxos/tally-machine.ts";

const OPTIONS = {
  state: { rows: table<number, true>() },
  feed: { retentionBytes: 100_000 },
  commands: {},
};
const store = defineMachine({
  ...OPTIONS,
  commands: { add: ({ rows }) => rows.set(rows.size, true) },
});

test.each([1, 3])("readStale shows no empty tables after a crash, with %d nodes", async (nodes) => {
  await using cluster = await TestCluster.start({ machines: { store }, nodes, seed: 1 });
  const count = () => cluster.node(1).readStale(({ store }) => store.rows.size);
  expect(count()).toBe(0);
  await cluster.node(1).machines.store.add();
  await cluster.deploy(1, { store });
  const seen = new Set<unknown>();
  while (!seen.has(1)) {
    seen.add(await Promise.try(count).catch(({ code }) => code));
    await cluster.pass(1);
  }
  expect([...seen]).toEqual(["TSO_NOT_ACTIVE", 1]);
});

test("a consumer of a machine with a migration must say how it treats the migrated rows", async () => {
  const next = defineMachine({ ...OPTIONS, version: 2, previous: store, migrate() {} });
  await using cluster = await TestCluster.start({ machines: { store: next }, nodes: 1 });
  const ignore = () => undefined;
  const consume = (name: string, options: object) =>
    cluster.node(1).consume("store", name, ignore, options);
  const refused = /^TSO_INVALID_ARGUMENT.*migrations/;
  expect(() => consume("a", { from: "now" })).toThrow(refused);
  expect(() => consume("a", { from: "now", migrations: true })).toThrow(refused);
  expect(() => consume("a", { rebuild: ignore, migrations: "skip" })).toThrow(refused);
  await consume("a", { from: "now", migrations: "skip" }).close();
  await consume("b", { rebuild: ignore }).close();
});

test("an instance of a hand-written machine is not started again once it has state", async () => {
  const tally = new TallyMachine();
  await using cluster = await TestCluster.start({ machines: () => ({ tally }), nodes: 1 });
  await cluster.node(1).machines.tally.propose(Buffer.from("a1"));
  await cluster.node(1).close();
  const again = TestCluster.start({ machines: () => ({ tally }), nodes: 1 });
  await expect(again).rejects.toThrow(/TSO_INVALID_OPTION: machine tally /);
});
