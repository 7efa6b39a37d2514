/** The replay of a log of inputs, and its switch to effects. */
import { describe, expect, test } from "vitest";
import { defineMachine, type NodeOptions, table } from "../../../src/app/index.ts";
import { resolveOptions } from "../../../src/app/node/options.ts";
import { type LogFields, silentLogger } from "../../../src/lib/base/logger.ts";
import type { TestCluster, TestClusterOptions } from "../../../src/testing/app/test-cluster.ts";
import { deployAll, startOnInputs } from "../../support/app/input-log.ts";
import { expectExit } from "../../support/exits.ts";
import { nightlyOnly } from "../../support/seeds.ts";

const define = (findRow: () => unknown, findResult = () => "") => ({
  notes: defineMachine({
    state: { rows: table<bigint, unknown>() },
    commands: {
      add({ rows }, _, tx) {
        rows.set(tx.nextNumber("notes"), findRow());
        return findResult();
      },
    },
  }),
});
const storing = (row: string) => define(() => row);
type Notes = ReturnType<typeof define>;
type Cluster = TestCluster<Notes>;

const ORIGINAL = storing("old");
const ACCEPTED = { replication: "effects" } as const;

/** Its log has one input, and the check that follows it. */
async function start(options: Omit<TestClusterOptions<Notes>, "machines"> = {}) {
  const cluster = await startOnInputs({ ...options, machines: ORIGINAL });
  await cluster.inputs.call("notes", "add");
  await cluster.inputs.check("notes");
  // The followers learn that the check is decided.
  await cluster.pass(1_000);
  return cluster;
}

const switchedAt = (cluster: Cluster, id = 1) =>
  cluster.node(id).parts.application.machines.get("notes")?.machine.state.switchedAt ?? 0;
const canEdit = (cluster: Cluster) => cluster.node(1).status().machines[0]?.canEditCommands;
const readRows = (cluster: Cluster, id = 1) =>
  cluster.node(id).read(({ notes }) => notes.rows.values());

async function expectRefusals(cluster: Cluster, message: RegExp): Promise<void> {
  await cluster.until("all nodes have stopped", () => cluster.faults.length === cluster.ids.length);
  for (const fault of cluster.faults.splice(0)) expect(fault).toMatch(message);
}

test('replication: "inputs" is refused with the remedy', () => {
  const options: object = { directory: "data", machines: ORIGINAL, replication: "inputs" };
  expect(() => resolveOptions(options as NodeOptions)).toThrow(
    /Remove the option.*canEditCommands/,
  );
});

describe("the switch", () => {
  test("lets commands be edited once both snapshots of every member follow it", async () => {
    await using cluster = await start();
    await deployAll(cluster, ORIGINAL);
    await cluster.until("commands can be edited", () => canEdit(cluster));
    expect(switchedAt(cluster)).toBeGreaterThan(0);
    // The log is compacted only up to the older snapshot.
    for (const id of cluster.ids) {
      const { compactedThrough } = cluster.node(id).status();
      expect(compactedThrough).toBeGreaterThanOrEqual(switchedAt(cluster));
    }
    await deployAll(cluster, storing("new"));
    await cluster.node(1).machines.notes.add();
    for (const id of cluster.ids) expect(await readRows(cluster, id)).toEqual(["old", "new"]);
  });

  test("does not wait for a member that is down, but editing does", async () => {
    await using cluster = await start();
    cluster.kill(3);
    await Promise.all([1, 2].map((id) => cluster.deploy(id, ORIGINAL)));
    await cluster.node(1).machines.notes.add();
    await cluster.pass(5_000);
    expect(switchedAt(cluster)).toBeGreaterThan(0);
    expect([await readRows(cluster), canEdit(cluster)]).toEqual([["old", "old"], false]);
    await cluster.deploy(3, ORIGINAL);
    await cluster.until("commands can be edited", () => canEdit(cluster));
    expect(await readRows(cluster, 3)).toEqual(["old", "old"]);
  });

  test("first makes the last inputs verifiable for a member that replays them later", async () => {
    await using cluster = await startOnInputs({ machines: ORIGINAL });
    await cluster.inputs.call("notes", "add");
    await cluster.pass(1_000);
    cluster.kill(3);
    const deployed = Promise.all([1, 2].map((id) => cluster.deploy(id, ORIGINAL)));
    // Without their snapshots, the others can only send the member their logs.
    cluster.arm("others", "snapshot/captured=stall");
    await deployed;
    await cluster.until("the log has switched", () => switchedAt(cluster) > 0);
    await Promise.allSettled([cluster.deploy(3, storing("new"))]);
    await cluster.until("the member has stopped", () => cluster.faults.length > 0);
    expect(cluster.faults.splice(0)).toEqual([expect.stringMatching(/node 3 .*other rows/)]);
  });

  const WRITES = [
    ...nightlyOnly("log/before-write", "log/after-write"),
    "journal/before-write",
    "journal/after-write",
    "snapshot/captured",
    "snapshot/written",
  ];

  test.each([1, 3].flatMap((nodes) => WRITES.map((site) => ({ nodes, site }))))(
    "of $nodes nodes survives a crash at every visit of $site",
    async ({ nodes, site }) => {
      let visit = 1;
      while (await crashDuringSwitch(nodes, `${site}=kill@${visit}`, visit)) visit += 1;
      expect(visit).toBeGreaterThan(2);
    },
    120_000,
  );

  /** Returns whether the failure happened before the switch was complete. */
  async function crashDuringSwitch(nodes: number, failure: string, seed: number) {
    await using cluster = await start({ nodes, seed });
    await cluster.inputs.call("notes", "add");
    const deployed = deployAll(cluster, ORIGINAL);
    // No node leads yet, so this arms all of them.
    const { happened } = cluster.arm("others", failure);
    const isComplete = () => cluster.isRunning(1) && canEdit(cluster);
    await cluster.until("a node crashes", () => happened.size > 0 || isComplete());
    const hasCrashed = happened.size > 0;
    await cluster.heal();
    await deployed;
    await cluster.until("commands can be edited", isComplete);
    await deployAll(cluster, storing("new"));
    await cluster.node(1).machines.notes.add();
    for (const id of cluster.ids) {
      expect(await cluster.node(id).read(({ notes }) => notes.rows.entries())).toEqual([
        [0n, "old"],
        [1n, "old"],
        [2n, "new"],
      ]);
    }
    return hasCrashed;
  }
});

describe("a replay that differs", () => {
  const OTHER_ROWS = /TSO_WRONG_FORMAT.*other rows or results.*replication: "effects"/;
  const EDITS = [
    { difference: "row", edited: storing("new") },
    {
      difference: "result",
      edited: define(
        () => "old",
        () => "new",
      ),
    },
  ];

  test.each([1, 3].flatMap((nodes) => EDITS.map((edit) => ({ nodes, ...edit }))))(
    "in a $difference stops $nodes nodes, and the earlier commands open their data",
    async ({ nodes, edited }) => {
      await using cluster = await start({ nodes });
      await deployAll(cluster, edited);
      await expectRefusals(cluster, OTHER_ROWS);
      await deployAll(cluster, ORIGINAL);
      for (const id of cluster.ids) expect(await readRows(cluster, id)).toEqual(["old"]);
    },
  );

  test("is not stored in a snapshot that becomes due before the check", async () => {
    const core = { snapshotEntries: 10_000 };
    await using cluster = await startOnInputs({ machines: ORIGINAL, core });
    for (let count = 0; count < 20; count++) await cluster.inputs.call("notes", "add");
    await cluster.pass(1_000);
    cluster.kill(3);
    await cluster.inputs.check("notes");
    // The member replays its inputs, but cannot fetch the check yet.
    const links = [1, 2].map((id) => cluster.cutLink(id, 3));
    core.snapshotEntries = 10;
    const edited = await cluster.deploy(3, storing("new"));
    await cluster.pass(5_000);
    expect(edited.readStale(({ notes }) => notes.rows.size)).toBeGreaterThan(10);
    for (const restore of links) restore();
    await expectExit(cluster, OTHER_ROWS);
    await cluster.deploy(3, ORIGINAL);
    expect(await readRows(cluster, 3)).toEqual(Array(20).fill("old"));
  });

  test('is kept with replication: "effects", which is needed only until the switch', async () => {
    await using cluster = await start();
    await deployAll(cluster, storing("new"), ACCEPTED);
    await cluster.until("commands can be edited", () => canEdit(cluster));
    await deployAll(cluster, ORIGINAL);
    await cluster.node(1).machines.notes.add();
    for (const id of cluster.ids) expect(await readRows(cluster, id)).toEqual(["new", "old"]);
  });

  test.each([1, 3])('in its numbers stops %i nodes despite "effects"', async (nodes) => {
    await using cluster = await start({ nodes });
    const failing = define(() => {
      throw new Error("edited");
    });
    await deployAll(cluster, failing, ACCEPTED);
    await expectRefusals(cluster, /allocated other numbers/);
    await deployAll(cluster, ORIGINAL);
    await cluster.node(1).machines.notes.add();
    expect(await cluster.node(1).read(({ notes }) => notes.rows.keys())).toEqual([0n, 1n]);
  });

  test("on every node is reported by each within 10 s, and none stops", async () => {
    const events: LogFields[] = [];
    const logger = { ...silentLogger, error: (fields: LogFields) => void events.push(fields) };
    await using cluster = await start({ logger });
    await deployAll(cluster, define(Math.random), ACCEPTED);
    await cluster.pass(10_000);
    const statuses = cluster.ids.map((id) => cluster.node(id).status().machines[0]);
    expect(statuses).toMatchObject([
      { differsFrom: [2, 3], problems: [expect.stringContaining("not deterministic")] },
      { differsFrom: [1, 3] },
      { differsFrom: [1, 2] },
    ]);
    expect(events).toContainEqual(
      expect.objectContaining({ event: "replicas-differ", machine: "notes" }),
    );
  });

  test("on one node stops that node, because the majority agree with each other", async () => {
    await using cluster = await start();
    await Promise.all([
      cluster.deploy(1, ORIGINAL),
      cluster.deploy(2, storing("new"), ACCEPTED),
      cluster.deploy(3, ORIGINAL),
    ]);
    await cluster.pass(10_000);
    expect(cluster.ids.filter((id) => cluster.isRunning(id))).toEqual([1, 3]);
    expect(cluster.faults.splice(0)).toEqual([
      expect.stringMatching(/node 2 .*machine notes .*slots \d+ to \d+/),
    ]);
  });
});
