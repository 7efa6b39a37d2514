/** A leader whose round trips to a quorum are slow hands over (T4), and no other leader does. */
import { afterEach, expect, test } from "vitest";
import type { PaxosNodeOptions } from "../../../src/paxos/node/options.ts";
import { type LaneConnection, LaneNetwork } from "../../support/paxos/lane-network.ts";
import { NodeWorld } from "../../support/paxos/node-world.ts";

let world: NodeWorld;
let network: LaneNetwork;
afterEach(() => world.end());

/** @returns the leader */
async function start(size: number, options: Partial<PaxosNodeOptions> = {}): Promise<number> {
  world = new NodeWorld(size);
  network = new LaneNetwork(world.timers);
  for (const id of world.ids) {
    await world.start(id, { transport: network.transport(id), ...options });
  }
  await world.apply("first");
  await pass(500);
  return findLeader();
}

const pass = (ms: number) => new Promise<void>((resolve) => void world.timers.after(ms, resolve));
const findLeader = async () => (await world.leader()).node.node;
const nextOf = (id: number) => (id % world.ids.length) + 1;
const listTransfers = () => world.lines.filter((line) => line["event"] === "leader-slow");
const readRoundTrip = (id: number) => world.running(id).node.status().slowRoundTripMs;
const everywhere = () => true;

function around(...nodes: number[]) {
  return ({ from, to }: LaneConnection) => nodes.includes(from) !== nodes.includes(to);
}

/** The delay builds up gradually, because a sudden one is a silence, which causes an election. */
async function slowDown(isSlow: (link: LaneConnection) => boolean, roundTripMs: number) {
  for (let ms = 50; ms <= roundTripMs; ms += 50) {
    network.latency = (link) => (isSlow(link) ? ms / 2 : 0);
    await pass(100);
  }
}

async function expectFastCommand(): Promise<void> {
  const began = world.timers.now();
  await world.apply("timed");
  expect(world.timers.now() - began).toBeLessThan(50);
}

/** @returns the time until the next transfer begins, in seconds */
async function awaitTransfer(): Promise<number> {
  const { length } = listTransfers();
  let seconds = 0;
  for (; listTransfers().length === length && seconds < 200; seconds++) await pass(1_000);
  return seconds;
}

test.each([1_400, 5_000])("a leader with round trips of %i ms hands over once", async (ms) => {
  const leader = await start(3);
  await slowDown(around(leader), ms);
  await pass(10_000 + 2 * ms);
  await expectFastCommand();
  await pass(25_000);
  expect(listTransfers()).toMatchObject([{ node: leader, successor: await findLeader() }]);
  expect(world.ids.filter(readRoundTrip)).toEqual([leader]);
  expect(readRoundTrip(leader)).toBeCloseTo(ms, -2);

  network.latency = () => 0;
  await pass(11_000 + 2 * ms);
  expect(readRoundTrip(leader)).toBeUndefined();
});

test("two of five nodes behind one slow link do not pass the leadership back and forth", async () => {
  const first = await start(5);
  await world.running(first).node.transferLeadership({ to: world.ids[0] });
  await slowDown(around(1, 2), 1_400);
  await pass(45_000);
  expect(listTransfers().map((line) => line["successor"])).toEqual([2, 3]);
  await expectFastCommand();
});

test("a voter that is not caught up is passed over", async () => {
  const leader = await start(5);
  const behind = nextOf(leader);
  const stall = pass(20_000);
  world.disk(behind).before = () => stall;
  await world.apply("missed");
  await slowDown(around(leader), 1_400);
  await stall;
  expect(listTransfers()).toMatchObject([{ successor: nextOf(behind) }]);
});

test("if every link is slow, each leader waits twice as long as the one before", async () => {
  await start(3);
  await slowDown(everywhere, 1_400);
  await awaitTransfer();
  for (const seconds of [20, 40, 80]) expect(await awaitTransfer()).toBeGreaterThanOrEqual(seconds);
  expect(listTransfers()).toHaveLength(4);

  await pass(10_000);
  network.latency = () => 0;
  await pass(15_000);
  await slowDown(around(await findLeader()), 1_400);
  expect(await awaitTransfer()).toBeLessThan(12);
});

test("a slow follower causes no transfer, and leaves promptly if a deploy makes it lead", async () => {
  const leader = await start(3);
  const slow = world.running(nextOf(leader)).node.node;
  await slowDown(around(slow), 1_400);
  await pass(90_000);
  expect(listTransfers()).toEqual([]);
  await world.running(leader).node.transferLeadership({ to: slow });
  expect(await findLeader()).toBe(slow);
  expect(await awaitTransfer()).toBeLessThan(12);
});

test.each([
  [150, 3_000],
  [1_400, 3_000],
  [900, 1_000],
])("round trips of %i ms never cause a transfer at a timeout of %i ms", async (ms, timeoutMs) => {
  const leader = await start(3, { electionTimeoutMs: timeoutMs });
  await slowDown(everywhere, ms);
  await pass(15 * timeoutMs);
  expect(listTransfers()).toEqual([]);
  expect(readRoundTrip(leader)).toBeUndefined();
  expect(await findLeader()).toBe(leader);
});

test("repeated brief congestion causes no transfer", async () => {
  const leader = await start(3);
  for (let round = 0; round < 4; round++) {
    await slowDown(around(leader), 1_400);
    await pass(5_000);
    network.latency = () => 0;
    await pass(6_000);
  }
  expect(listTransfers()).toEqual([]);
  expect(await findLeader()).toBe(leader);
});
