/**
 * Rule S6. A leader crashes before it has witnessed an order, and a later release would decide that
 * order differently. A member that arrives afterwards must continue from what the callers were told.
 */
import { afterEach, expect, test } from "vitest";
import { Cluster, isUp, type Member } from "./verdicts/cluster.ts";
import { ORIGINAL, type Release } from "./verdicts/ledger.ts";

const LATECOMERS = ["a new member", "a member that was down", "the crashed leader"] as const;
/** The releases, and the amount of an order that they decide differently from the original. */
const EDITS = [
  { rule: "tightened", cents: 5 },
  { rule: "relaxed", cents: 0 },
] as const;

const CASES = LATECOMERS.flatMap((latecomer) =>
  EDITS.flatMap(({ rule, cents }) =>
    (["before", "after"] as const).flatMap((arrival) =>
      [0, 2 ** 20].map((cacheBytes) => ({ latecomer, rule, cents, arrival, cacheBytes })),
    ),
  ),
);

let cluster: Cluster;
let numbers: Map<string, number>;
afterEach(() => {
  for (const member of cluster.members.filter(isUp)) cluster.crash(member);
  cluster.world.timers.freeze();
});

test.each(CASES)(
  "$latecomer with a $rule rule arrives $arrival the rollout, and keeps every number (cache: $cacheBytes)",
  async ({ latecomer, rule, cents, arrival, cacheBytes }) => {
    await form(cacheBytes);
    const crashed = await findLeader();
    const absent = cluster.members.find((member) => member !== crashed) ?? expect.unreachable();
    if (latecomer === "a member that was down") await cluster.close(absent);
    await crashAfterOrder(cents);
    if (latecomer !== "the crashed leader") await cluster.start(crashed.life.id, ORIGINAL);
    await order("protecting");
    await cluster.sleep(1_000);
    if (arrival === "after") await rollOut({ rule });

    const down = cluster.members.find((member) => !isUp(member));
    const id = down?.life.id ?? 4;
    await cluster.start(id, { rule });
    await lead(id);
    await order("last");
    await cluster.sleep(1_000);
    expect(cluster.stops).toEqual([]);
    expect([...numbers.values()]).toEqual([...Array(numbers.size).keys()]);
    for (const { ledger } of cluster.members) {
      const stored = [...ledger.invoices.values()].map((each) => [each.id, each.number]);
      expect(stored).toEqual([...numbers]);
    }
  },
);

test("a member that has the protected entries receives later ones, although a snapshot has them", async () => {
  await form(0);
  await crashAfterOrder(5);
  await cluster.start(cluster.members.find((each) => !isUp(each))?.life.id ?? 0, ORIGINAL);
  await order("protecting");
  await cluster.sleep(1_000);
  const leader = await findLeader();
  const absent = cluster.members.find((member) => member !== leader) ?? expect.unreachable();
  await cluster.close(absent);
  await order("witnessed");
  await cluster.sleep(1_000);
  const others = cluster.members.filter(isUp);
  for (const { node } of others) await node.snapshot({ deadlineMs: 3_000 });
  const { length } = cluster.world.lines;
  await cluster.start(absent.life.id, ORIGINAL);
  await lead(absent.life.id);
  const events = cluster.world.lines.slice(length).map(({ event }) => event);
  expect(events).not.toContain("snapshot-installed");
});

test("a member that has saved another verdict stops at the next number", async () => {
  await form(0);
  await crashAfterOrder(5);
  await cluster.start(cluster.members.find((each) => !isUp(each))?.life.id ?? 0, ORIGINAL);
  const leader = await findLeader();
  const odd = cluster.members.find((member) => member !== leader) ?? expect.unreachable();
  await cluster.close(odd);
  for (const _ of ["replays", "restores"]) {
    await cluster.start(odd.life.id, { rule: "tightened" });
    await cluster.sleep(1_000);
    await findMember(odd.life.id).node.snapshot({ deadlineMs: 3_000 });
    await cluster.close(findMember(odd.life.id));
  }
  await cluster.start(odd.life.id, { rule: "tightened" });
  await cluster.sleep(1_000);
  expect(cluster.stops).toEqual([]);
  await order("next");
  await cluster.sleep(1_000);
  expect(cluster.stops.map(({ life, error }) => [life.id, String(error)])).toEqual([
    [odd.life.id, expect.stringContaining("ledger received other numbers")],
  ]);
});

async function form(cacheBytes: number): Promise<void> {
  cluster = new Cluster({ nodes: 3, delayMaxMs: 0, snapshotEntries: 100_000, cacheBytes });
  numbers = new Map();
  await cluster.form(ORIGINAL);
  await cluster.sleep(1_000);
}

/** The first order starts an interval, so the second has no witness yet. */
async function crashAfterOrder(cents: number): Promise<void> {
  const leader = await findLeader();
  await order("first");
  await cluster.sleep(10);
  await order("disputed", cents);
  await cluster.sleep(30);
  cluster.crash(leader);
}

async function order(id: string, cents = 100): Promise<void> {
  await findLeader();
  const answer = await cluster.send({ id, cents });
  expect(answer.type).not.toBe("retry");
  if (answer.type === "invoice") numbers.set(id, answer.number);
}

async function rollOut(release: Release): Promise<void> {
  for (const member of cluster.members.filter(isUp)) {
    await cluster.close(member);
    await cluster.start(member.life.id, release);
    await cluster.sleep(3_000);
  }
}

/** Makes a node a voter, if it is not one, and then the leader. */
async function lead(id: number): Promise<void> {
  await cluster.sleep(3_000);
  const { node } = findMember(id);
  const leader = await findLeader();
  await leader.node.changeMembers({ type: "promote", id: node.node });
  await leader.node.transferLeadership({ to: node.node });
  await cluster.sleep(1_000);
  expect(cluster.stops).toEqual([]);
  expect(cluster.leader?.life.id).toBe(id);
}

function findLeader(): Promise<Member> {
  return cluster.world.until("a node leads", () => cluster.leader);
}

function findMember(id: number): Member {
  return cluster.members.find(({ life }) => life.id === id) ?? expect.unreachable();
}
