/** The switch from a log of inputs to a log of effects. */
import { expect, test } from "vitest";
import { defineMachine, type NodeOptions, table } from "../../../src/app/index.ts";
import { TestCluster } from "../../../src/testing/index.ts";

const storing = (value: string) => ({
  notes: defineMachine({
    state: { rows: table<number, string>() },
    commands: { add: ({ rows }) => rows.set(rows.size, value) },
  }),
});
type Cluster = TestCluster<ReturnType<typeof storing>>;

/** Its log has one input, and the check that follows it. */
async function startOnInputs(): Promise<Cluster> {
  const cluster = await TestCluster.start({ machines: storing("old"), replication: "inputs" });
  await cluster.node(1).machines.notes.add();
  await cluster.pass(1_500);
  return cluster;
}

async function deployAll(
  cluster: Cluster,
  value: string,
  replication?: NodeOptions["replication"],
) {
  for (const id of cluster.ids) cluster.setReplication(id, replication);
  await Promise.all(cluster.ids.map((id) => cluster.deploy(id, storing(value))));
}

const switchedAt = (cluster: Cluster) =>
  cluster.node(1).parts.application.machines.get("notes")?.machine.state.switchedAt ?? Number.NaN;
const canEdit = (cluster: Cluster) => cluster.node(1).status().machines[0]?.canEditCommands;
const readRows = (cluster: Cluster, id = 1) =>
  cluster.node(id).read(({ notes }) => notes.rows.values());

test.each([
  { reason: '"inputs"', value: "old", replication: "inputs" as const, problems: [] },
  {
    reason: "a differing replay",
    value: "new",
    replication: undefined,
    problems: [expect.stringContaining("is postponed")],
  },
])(
  '$reason on one member postpones the switch, until it has "effects"',
  async ({ value, replication, problems }) => {
    await using cluster = await startOnInputs();
    await deployAll(cluster, value, "effects");
    cluster.kill(3);
    await cluster.serves();
    cluster.setReplication(3, replication);
    const member = await cluster.deploy(3, storing(value));
    await cluster.pass(4_000);
    await cluster.node(await cluster.serves()).log.transferLeadership({ to: member.log.node });
    await cluster.pass(3_000);
    expect([cluster.leader, switchedAt(cluster), canEdit(cluster)]).toEqual([3, 0, false]);
    expect(member.status().problems).toEqual(problems);

    cluster.setReplication(3, "effects");
    await cluster.deploy(3, storing(value));
    await cluster.until("commands can be edited", () => canEdit(cluster));
    expect([await readRows(cluster, 3), cluster.faults]).toEqual([[value], []]);
  },
);

test("commands can be edited once both snapshots of every member follow the switch", async () => {
  await using cluster = await startOnInputs();
  await deployAll(cluster, "old");
  await cluster.until("commands can be edited", () => canEdit(cluster));
  expect(switchedAt(cluster)).toBeGreaterThan(0);
  // The log is compacted only up to the older snapshot.
  for (const id of cluster.ids) {
    expect(cluster.node(id).status().compactedThrough).toBeGreaterThanOrEqual(switchedAt(cluster));
  }
  await deployAll(cluster, "new");
  await cluster.node(1).machines.notes.add();
  for (const id of cluster.ids) expect(await readRows(cluster, id)).toEqual(["old", "new"]);
});

test('a machine stays on effects while a member is down, and despite "inputs"', async () => {
  await using cluster = await startOnInputs();
  await deployAll(cluster, "old");
  await cluster.until("the machine has switched", () => switchedAt(cluster) > 0);
  cluster.kill(3);
  for (const id of [1, 2]) {
    cluster.setReplication(id, "inputs");
    await cluster.deploy(id, storing("old"));
  }
  await cluster.node(1).machines.notes.add();
  await cluster.pass(5_000);
  expect([await readRows(cluster), canEdit(cluster)]).toEqual([["old", "old"], false]);
});
