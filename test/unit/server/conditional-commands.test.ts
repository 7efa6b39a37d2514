/** Conditions that the leader checks itself: exclusive leases, and creating a sequence. */
import { describe, expect, test } from "vitest";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import type { OracleCommand } from "../../../src/oracle/rules/command.ts";
import { LeaseQueues } from "../../../src/server/requests/lease-queues.ts";
import {
  LEASE,
  NOT_LEADER,
  type ServingWorld,
  settle,
  startServing,
  value,
} from "../../support/oracle/serving.ts";

/** The next command of this type gets an unknown outcome, and is applied just before a later one. */
function applyLate({ driver }: ServingWorld, type: OracleCommand["type"]): void {
  let late: OracleCommand | undefined;
  driver.answer = (command) => {
    if (late === undefined) {
      if (command.type !== type) return undefined;
      late = command;
      return { type: "unknown", reason: "unavailable" };
    }
    driver.answer = undefined;
    void driver.submit(late);
    return undefined;
  };
}

describe("an exclusive lease", () => {
  const ask = ({ serving }: ServingWorld, holderEpoch: bigint, waitMs = 0) =>
    serving.acquireExclusiveLease({ ...LEASE, holderEpoch, waitMs });

  test("goes to one of many concurrent callers, and again to its repeated request", async () => {
    const world = await startServing();
    const answers = (await Promise.all([1n, 2n, 3n, 1n].map((id) => ask(world, id)))).map(value);
    expect(answers.map(({ granted }) => granted)).toEqual([true, false, false, true]);
    expect(new Set(answers.map(({ lease }) => lease.id)).size).toBe(1);
  });

  test("is refused while a superseded lease lasts, also to that lease's caller", async () => {
    const world = await startServing();
    const first = value(await ask(world, 1n)).lease;
    const taker = value(await world.serving.acquireLease(LEASE)).lease;
    await world.serving.releaseLease(BigInt(taker.id));
    await world.elapse(9_999);
    for (const caller of [1n, 9n]) {
      expect(value(await ask(world, caller))).toMatchObject({
        granted: false,
        lease: { id: first.id },
      });
    }
    await world.elapse(1);
    const next = value(await ask(world, 9n));
    expect(next.granted).toBe(true);
    expect(next.lease.id).toBeGreaterThan(taker.id);
  });

  test("is refused if a renewal in flight revives a lease that looks expired", async () => {
    const world = await startServing();
    const { id } = value(await ask(world, 1n)).lease;
    await world.elapse(9_950);
    const slow = Promise.withResolvers<"committed">();
    world.driver.script(slow.promise);
    const renewed = world.serving.renewLease(BigInt(id));
    await settle();
    await world.elapse(100);
    const other = ask(world, 2n);
    await settle();
    slow.resolve("committed");
    expect((await renewed).ok).toBe(true);
    expect(value(await other).granted).toBe(false);
  });

  test("is not granted to a request that has waited behind others for 30 seconds", async () => {
    const world = await startServing();
    const slow = Promise.withResolvers<"committed">();
    world.driver.script(slow.promise);
    const first = ask(world, 1n);
    const expired = ask(world, 2n);
    await world.elapse(30_000);
    slow.resolve("committed");
    await first;
    expect(await expired).toMatchObject({ failure: { code: Status.RESOURCE_EXHAUSTED } });
    expect(value(await ask(world, 3n)).granted).toBe(true);
  });

  test("is refused if an acquisition with an unknown outcome is applied late", async () => {
    const world = await startServing();
    applyLate(world, "lease-acquire");
    expect(await ask(world, 1n)).toMatchObject({ failure: { code: Status.UNAVAILABLE } });
    expect(value(await ask(world, 2n))).toMatchObject({
      granted: false,
      lease: { holderEpoch: 1n },
    });
  });

  test("is not refused by a leader that may have been replaced", async () => {
    const world = await startServing();
    await ask(world, 1n);
    world.driver.confirms = () => false;
    expect(await ask(world, 2n)).toEqual(NOT_LEADER);
  });

  test.each([
    ["its release", 0, 0],
    ["its expiry", 9_700, 300],
    ["the limit", 0, 1_000],
  ])("keeps a caller waiting until %s", async (_, ageMs, waitedMs) => {
    const world = await startServing();
    const { id } = value(await ask(world, 1n)).lease;
    await world.elapse(ageMs);
    let answer: unknown;
    void ask(world, 2n, 1_000).then((found) => (answer = value(found).granted));
    await settle();
    await world.elapse(Math.max(0, waitedMs - 1));
    expect(answer).toBeUndefined();
    await (waitedMs === 0 ? world.serving.releaseLease(BigInt(id)) : world.elapse(1));
    await settle();
    expect(answer).toBe(false);
  });

  /** Queues the callers, releases the lease, and returns once they have all been refused. */
  async function queue(world: ServingWorld, callers: readonly bigint[]): Promise<void> {
    const { id } = value(await ask(world, 1n)).lease;
    const refusals = callers.map((caller) => ask(world, caller, 1));
    await settle();
    await world.elapse(1);
    await Promise.all(refusals);
    await world.serving.releaseLease(BigInt(id));
  }

  test("is reserved for one second in all, however many waiters have vanished", async () => {
    const world = await startServing();
    await queue(world, [2n, 3n, 4n]);
    await world.elapse(999);
    expect(value(await ask(world, 9n)).granted).toBe(false);
    await world.elapse(1);
    expect(value(await ask(world, 9n)).granted).toBe(true);
  });

  test("goes to a waiter that was passed over before later waiters", async () => {
    const world = await startServing();
    await queue(world, [3n]);
    await world.elapse(3_000);
    await queue(world, [2n, 3n]);
    expect(value(await ask(world, 2n)).granted).toBe(false);
    expect(value(await ask(world, 3n)).granted).toBe(true);
  });

  test("has room for 10,000 waiters, and reuses the places of vanished ones", async () => {
    const { lease } = value(await ask(await startServing(), 1n));
    let now = 0;
    const queues = new LeaseQueues({ now: () => now });
    const woken = new AbortController();
    const join = (caller: number): boolean => {
      const visit = { name: "job", holderEpoch: BigInt(caller), isWaiting: true, woken };
      const hasJoined = queues.join(visit, lease);
      queues.onResponse(visit);
      return hasJoined;
    };
    expect(Array.from({ length: 10_001 }, (_, caller) => join(caller)).indexOf(false)).toBe(10_000);
    now = 1_000;
    expect(join(10_000)).toBe(true);
  });

  test("has a bounded queue", async () => {
    const world = await startServing({ pendingMax: 3 });
    const answers = await Promise.all([1n, 2n, 3n, 4n, 5n, 6n].map((id) => ask(world, id)));
    expect(answers.at(-1)).toMatchObject({ failure: { code: Status.RESOURCE_EXHAUSTED } });
    await settle();
    expect(world.serving.pending).toBe(0);
  });
});

describe("creating a sequence", () => {
  const create = async ({ serving }: ServingWorld, first: bigint) =>
    value(await serving.createSequence("k", first)).sequence;

  test("applies the first of concurrent requests", async () => {
    const world = await startServing();
    const found = await Promise.all([5n, 1n, 9n].map((first) => create(world, first)));
    expect(found).toEqual(Array(3).fill({ first: 5n, next: 5n }));
  });

  test("keeps a sequence that has granted nothing, even if it is still being set", async () => {
    const world = await startServing();
    void world.serving.initSequence("k", 500n);
    expect(await create(world, 1n)).toEqual({ first: 500n, next: 500n });
  });

  test("keeps one whose first value had an unknown outcome and is applied late", async () => {
    const world = await startServing();
    applyLate(world, "sequence-init");
    await world.serving.initSequence("k", 500n);
    expect(await create(world, 1n)).toEqual({ first: 500n, next: 500n });
  });

  test("returns one that a request for numbers creates at the same time", async () => {
    const world = await startServing();
    const slow = Promise.withResolvers<"committed">();
    world.driver.script(slow.promise);
    void world.serving.getBlocks([{ key: "k", count: 2 }]);
    await settle();
    const created = create(world, 1n);
    await settle();
    slow.resolve("committed");
    expect(await created).toEqual({ first: 0n, next: 2n });
  });
});
