/** Conflicts, parts and results of the leader's rounds, in virtual time. */
import { expect, test } from "vitest";
import { type AppNode, defineMachine, table } from "../../../src/app/index.ts";
import { type LogFields, silentLogger } from "../../../src/lib/base/logger.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { v1 } from "../../support/ledger-releases.ts";

test("machines and getSeq that share a sequence take turns", async () => {
  const events: LogFields[] = [];
  const logger = { ...silentLogger, warn: (fields: LogFields) => events.push(fields) };
  await using cluster = await TestCluster.start({ machines: { a: v1, b: v1 }, logger });
  const { machines, oracle } = cluster.node(await cluster.serves());
  await machines.a.issue({ id: 0 });
  const endsAt = cluster.now + 1_200;
  const repeat = async (take: () => Promise<bigint>) => {
    const numbers: number[] = [];
    while (cluster.now < endsAt) numbers.push(Number(await take()));
    return numbers;
  };
  const taken = await Promise.all([
    ...[machines.a, machines.b].map(({ issue }) => repeat(() => issue({ id: 1 }))),
    ...[1, 2, 3].map(() => repeat(async () => (await oracle.getSeq("records")).start)),
  ]);
  for (const { length } of taken) expect(length).toBeGreaterThan(20);
  const all = taken.flat().sort((a, b) => a - b);
  expect(all).toEqual(all.map((_, index) => index + 2));
  expect(events).toContainEqual({ event: "sequence-shared", machine: "a", key: "records" });
});

test("a round is not appended in a later epoch than that of its timestamps", async () => {
  await using cluster = await TestCluster.start({ machines: { ledger: v1 }, nodes: 2 });
  const leader = await cluster.serves();
  const node = cluster.node(leader);
  await node.machines.ledger.issue({ id: 1 });
  cluster.arm(leader, "app/before-propose=stall@1");
  const delayed = node.machines.ledger.issue({ id: 2 });
  await cluster.until("the round waits", () => cluster.happened.get("app/before-propose"));
  cluster.arm(leader, "app/before-forward=drop");
  cluster.handOver();
  await cluster.until("the other node leads", () => cluster.leader === 3 - leader);
  await cluster.node(3 - leader).machines.ledger.issue({ id: 3 });
  cluster.handOver();
  await cluster.until("the first node leads again", () => cluster.leader === leader);
  await cluster.heal();
  expect(await delayed).toBe(3n);
  const [, earlier, later] = await node.read(({ ledger }) => ledger.records.values());
  expect(later?.at).toBeGreaterThan(earlier?.at ?? Number.NaN);
});

test("a nearly full disk accepts a large round in small parts", async () => {
  const notes = defineMachine({
    state: { rows: table<number, string>() },
    commands: { fill: ({ rows }, length: number) => rows.set(1, "x".repeat(length)) },
  });
  await using cluster = await TestCluster.start({ machines: { notes }, nodes: 1, isDiskLow: true });
  await cluster.node(1).machines.notes.fill(200_000);
  expect(cluster.reached.get("app/before-part")).toBeGreaterThan(200_000 / 8_192);
  const node = await cluster.deploy(1, { notes });
  expect(await node.read((all) => all.notes.rows.get(1)?.length)).toBe(200_000);
});

function countResults({ parts }: Pick<AppNode, "parts">): number {
  const sessions = parts.application.machines.get("ledger")?.machine.state.sessions.values() ?? [];
  return [...sessions].reduce((sum, { results }) => sum + results.size, 0);
}

test.each(["idle", "restarted", "removed"])(
  "the results of a member that is %s leave the state",
  async (fate) => {
    await using cluster = await TestCluster.start({ machines: { ledger: v1 } });
    const leader = cluster.node(await cluster.serves());
    const { log, machines } = cluster.node((leader.log.node % 3) + 1);
    await Promise.all([1, 2, 3].map((id) => machines.ledger.issue({ id })));
    if (fate !== "idle") {
      cluster.kill(log.node);
      await cluster.pass(1_500);
    }
    expect(countResults(leader)).toBe(3);
    if (fate === "restarted") cluster.restart(log.node);
    if (fate === "removed") {
      expect(await leader.log.changeMembers({ type: "remove", id: log.node })).toMatchObject({
        type: "changed",
      });
    }
    await cluster.pass(2_500);
    expect(countResults(leader)).toBe(0);
  },
);
