/** How long leases last, whatever the leaders' wall clocks read. */
import { expect, test } from "vitest";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { START_MS } from "../../support/oracle/served.ts";
import {
  LEASE,
  runServing,
  type ServingWorld,
  settle,
  startServing,
  value,
} from "../../support/oracle/serving.ts";

const HOUR_MS = 3_600_000;

/** Each second, a new worker takes a 10 s lease and dies. Returns the peak number of leases. */
async function workersThatDie(world: ServingWorld, seconds: number): Promise<number> {
  let most = 0;
  for (let second = 0; second < seconds; second++) {
    const holder = new TextEncoder().encode(`worker ${second}`);
    value(await world.serving.acquireLease({ ...LEASE, holder }));
    await world.elapse(1_000);
    most = Math.max(most, world.driver.view().leaseCount);
  }
  return most;
}

test.each([0, 20, -20])(
  "a wall clock that is %i h off for 600 ms does not change how long later leases last",
  async (hours) => {
    const world = await startServing();
    await world.elapse(1_000);
    world.clock.now += hours * HOUR_MS;
    await world.elapse(600); // Long enough for upkeep to read the wrong clock.
    world.clock.now -= hours * HOUR_MS;
    expect(await workersThatDie(world, 60)).toBeOneOf([9, 10, 11]);
  },
);

test.each([20, -20])(
  "a wall clock that jumps %i h ends no lease early, and none more than a ninth late",
  async (hours) => {
    const world = await startServing();
    const { id } = value(await world.serving.acquireLease(LEASE)).lease;
    await world.elapse(5_000);
    world.clock.now += hours * HOUR_MS;
    await world.elapse(4_900);
    expect(world.driver.view().lease(id)).toBeDefined();
    await world.elapse(hours > 0 ? 600 : 600 + 5_000 / 9);
    expect(world.driver.view().leaseCount).toBe(0);
  },
);

test.each([20, -20])(
  "a wall clock that is %i h off at a take-over ends no lease early, and makes none last longer",
  async (hours) => {
    const world = await startServing();
    await world.serving.acquireLease(LEASE);
    await world.elapse(8_000);
    world.clock.now += hours * HOUR_MS;
    world.driver.lead();
    await settle();
    world.clock.now -= hours * HOUR_MS;
    expect(world.serving.state).toEqual({ type: "serving", epoch: 2n });
    await world.elapse(1_900);
    expect(world.driver.view().leaseCount).toBe(1);
    await world.elapse(2_600); // The time that the first leader had not stored, plus one upkeep.
    expect(world.driver.view().leaseCount).toBe(0);
    expect(await workersThatDie(world, 30)).toBeOneOf([9, 10, 11]);
  },
);

test("a change of leader adds little to a long lease, even if the last leader had nothing to do", async () => {
  const world = await startServing();
  await world.serving.acquireLease({ ...LEASE, ttlMs: 60_000n });
  for (let leaders = 0; leaders < 4; leaders++) {
    await world.elapse(14_000);
    world.driver.lead();
    await settle();
  }
  expect(world.driver.view().leaseCount).toBe(1);
  await world.elapse(4_000 + 4 * 2_500 + 500);
  expect(world.driver.view().leaseCount).toBe(0);
});

test("a clock that a leader of an older build has stored, 20 h ahead, does not change how long later leases last", async () => {
  const world = await startServing();
  const now = START_MS + 20 * HOUR_MS;
  await world.driver.submit({ type: "advance", epoch: epoch(1n), now, atLeast: now });
  world.driver.lead();
  await settle();
  expect(await workersThatDie(world, 30)).toBeOneOf([9, 10, 11]);
  expect(world.driver.view().clock).toBeGreaterThan(now);
});

test("a lease lasts longer by the time without a leader, and the next take-over without leases returns to the wall clock", async () => {
  const world = await startServing();
  const { id } = value(await world.serving.acquireLease(LEASE)).lease;
  await world.elapse(4_000);
  world.driver.loseLeader();
  await world.elapse(60_000);
  world.driver.lead();
  await settle();
  const before = world.clock.now;
  await world.elapse(5_900);
  expect(world.driver.view().lease(id)).toBeDefined();
  await world.elapse(2_600);
  expect(world.driver.view().leaseCount).toBe(0);
  expect(world.driver.view().clock).toBeLessThan(before);
  world.driver.lead();
  await settle();
  expect(world.commandsOf("take-over").at(-1)?.now).toBe(world.clock.now);
});

test("a lease's bound and reported expiry follow the wall clock, even if the lease clock is behind", async () => {
  const world = await startServing();
  await world.serving.acquireLease({ ...LEASE, holder: new Uint8Array([9]) });
  world.driver.loseLeader();
  await world.elapse(HOUR_MS);
  world.driver.lead();
  await settle();
  const { lease, expiresAtMs } = value(await world.serving.acquireLease(LEASE));
  expect(expiresAtMs).toBe(world.clock.now + 10_000);
  expect(lease.expiresAtMs).toBeLessThan(world.clock.now);
  expect(lease.bound).toBeGreaterThanOrEqual(world.clock.now + 10_000);
  await world.elapse(5_000);
  const renewed = value(await world.serving.renewLease(BigInt(lease.id))).lease;
  expect(renewed.bound).toBeGreaterThanOrEqual(world.clock.now + 10_000);
});

test("lease bounds need no separate command, and share one if the clocks differ", async () => {
  const world = await startServing();
  const { id } = value(await world.serving.acquireLease(LEASE)).lease;
  for (let renewals = 0; renewals < 20; renewals++) {
    await world.elapse(3_000);
    value(await world.serving.renewLease(BigInt(id)));
  }
  expect(world.commandsOf("advance")).toEqual([]);
  world.clock.now += 2_000;
  const holders = Array.from({ length: 100 }, (_, index) => new Uint8Array([7, index]));
  await Promise.all(holders.map((holder) => world.serving.acquireLease({ ...LEASE, holder })));
  expect(world.commandsOf("advance")).toHaveLength(1);
});

test("a lease that is on its way to the store when the same leadership is announced again does not end early", async () => {
  const world = await startServing();
  const commit = Promise.withResolvers<"committed">();
  world.driver.script(commit.promise);
  const asked = world.serving.acquireLease(LEASE);
  await settle();
  world.driver.loseLeader();
  await settle();
  world.clock.now += 20 * HOUR_MS;
  world.driver.lead(epoch(1n));
  await settle();
  commit.resolve("committed");
  const { id } = value(await asked).lease;
  await world.elapse(9_900);
  expect(world.driver.view().lease(id)).toBeDefined();
});

test("a claim that is being batched when the same leadership is announced again does not expire early", async () => {
  const world = await startServing({ claims: { retentionMs: HOUR_MS, dateOnArrival: true } });
  const { claims } = world.serving;
  // This stores the claim settings, and leaves nothing that depends on the stored clock.
  await claims.closeSession(value(await claims.openSession()).id);
  world.clock.now += 20 * HOUR_MS;
  await world.serving.getTs(1);
  const request = { type: "claim", name: "order", blocks: [{ key: "a", count: 1 }] } as const;
  const asked = claims.take([request]);
  world.driver.loseLeader();
  for await (const { type } of world.serving.states()) if (type === "not-serving") break;
  world.driver.lead(epoch(1n));
  expect(value(await asked).answers).toMatchObject([{ starts: [0n] }]);
  const types = world.commands.map(({ type }) => type);
  expect(types.slice(-2)).toEqual(["take-over", "claim-blocks"]);
  world.clock.now += 0.75 * HOUR_MS;
  await world.pass(60_000);
  expect(value(await claims.take([request])).answers).toMatchObject([{ starts: [0n] }]);
});

test("the wall clock is followed immediately after days without a leader, also with a stored lease", async () => {
  const world = await startServing();
  await world.serving.acquireLease(LEASE);
  world.serving.stop();
  await world.ended;
  const next = runServing({ on: world.driver });
  next.clock.now = START_MS + 72 * HOUR_MS;
  await settle();
  const { grant } = value(await next.serving.getTs(1));
  expect(grant.physicalMs).toBe(next.clock.now);
  expect(next.serving.counters.waitedForExtension).toBe(0);
  expect(next.driver.view().leaseCount).toBe(1);
});

test("a take-over whose leadership has ended submits nothing more, although the same epoch leads again", async () => {
  const world = await startServing();
  world.driver.loseLeader();
  await settle();
  const slow = Promise.withResolvers<boolean>();
  let confirmations = 0;
  world.driver.confirms = () => (confirmations++ === 0 ? slow.promise : true);
  world.driver.lead(epoch(1n));
  await settle();
  world.driver.loseLeader();
  await settle();
  world.driver.lead(epoch(1n));
  await settle();
  expect(world.serving.state.type).toBe("serving");
  const submitted = world.commands.length;
  world.clock.now += 20 * HOUR_MS;
  slow.resolve(true);
  await settle();
  expect(world.commands.slice(submitted)).toEqual([]);
});

test("a clock that is stored during a leadership, 20 h ahead, does not change how long later leases last", async () => {
  const world = await startServing();
  const now = START_MS + 20 * HOUR_MS;
  await world.driver.submit({ type: "advance", epoch: epoch(1n), now, atLeast: now });
  expect(await workersThatDie(world, 30)).toBeOneOf([9, 10, 11]);
});
