/** Exclusive leases, on the real client and server in virtual time. */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { OracleClient } from "../../../src/client/oracle-client.ts";
import type { HeldLease, WithLeaseOptions } from "../../../src/client/with-lease.ts";
import { RECOVERY_HOLDER } from "../../../src/oracle/rules/lost-leases.ts";
import { FailoverCluster } from "../../../src/testing/failover/cluster.ts";
import { isHeld } from "../../support/client/lease-simulation.ts";

describe("on one server", () => {
  const WAIT = { ifHeld: "wait" } as const;
  let cluster: FailoverCluster;
  let a: OracleClient;
  let b: OracleClient;

  beforeEach(async () => {
    cluster = await FailoverCluster.start({
      keeps: "file",
      nodes: 1,
      server: { windowAheadMs: 10_000 },
    });
    a = cluster.client();
    b = cluster.client();
  });
  afterEach(() => cluster.end());

  /** Holds a lease until `release` is called. */
  function hold(
    client: OracleClient,
    options: WithLeaseOptions = {},
    name = "job",
  ): Promise<{ lease: HeldLease; startedAt: number; release: () => Promise<unknown> }> {
    return new Promise((resolve, reject) => {
      const done: Promise<unknown> = client
        .withLease(name, options, (lease) => {
          return new Promise<void>((finish) => {
            const release = (): Promise<unknown> => {
              finish();
              return done;
            };
            resolve({ lease, startedAt: cluster.now, release });
          });
        })
        .catch(reject);
    });
  }

  /** Loses the response to a new client's first lease request, which follows its `getTs`. */
  const loseGrant = (): void => cluster.arm("client", "client/before-delivery=drop@2");
  const countLostResponses = () => cluster.happened.get("client/before-delivery");

  test("a waiter starts within 100 ms of a release, and its TTL starts then", async () => {
    const first = await hold(a);
    const waiting = hold(b);
    await cluster.pass(25_300);
    const releasedAt = cluster.now;
    await first.release();
    const second = await waiting;
    expect(second.startedAt - releasedAt).toBeLessThan(100);
    expect(second.lease.token).toBeGreaterThan(first.lease.token);
    expect(second.lease.token).toBe(second.lease.id);
    cluster.kill(1);
    await cluster.pass(7_900);
    expect(isHeld(second.lease)).toBe(true);
  });

  test("after a recovery, a refusal says why and until when, and a waiter waits", async () => {
    const endMs = (await a.acquireLease("clock", { ttlMs: 20_000 })).expiresAtMs;
    const began = cluster.now;
    const stored = await a.acquireLease(RECOVERY_HOLDER, {
      holderEpoch: BigInt(endMs),
      ttlMs: 300_000,
    });
    const minute = new Date(endMs).toISOString().slice(0, 16);
    await expect(hold(b, { ifHeld: "fail" })).rejects.toMatchObject({
      code: "TSO_LEASE_HELD",
      message: expect.stringMatching(`before ${minute}.*restore.*lease release ${stored.id}`),
    });
    const { startedAt } = await hold(b);
    expect(Math.abs(startedAt - began - 20_000)).toBeLessThan(200);
  });

  test('"fail" and a waiter\'s deadline name the holder, and leave its lease alone', async () => {
    const { lease } = await hold(a);
    const held = { code: "TSO_LEASE_HELD", message: expect.stringContaining(`${lease.token}`) };
    await expect(hold(b, { ifHeld: "fail" })).rejects.toMatchObject(held);
    for (const place of ["first in its queue", "behind another waiter"]) {
      const began = cluster.now;
      await expect(hold(b, { ...WAIT, deadlineMs: 4_500 })).rejects.toMatchObject(held);
      expect(Math.abs(cluster.now - began - 4_600), place).toBeLessThan(150);
      hold(b).catch(() => undefined);
    }
    expect(isHeld(lease)).toBe(true);
  });

  test.each([
    [undefined, true],
    ["wait", true],
    ["fail", true],
    ["take-over", false],
  ] as const)("with %s, assertHeld throws before the release", async (ifHeld, isAborted) => {
    let stray: HeldLease | undefined;
    const result = a.withLease("job", { ifHeld }, (lease) => {
      stray = lease;
      cluster.arm("client", "client/before-delivery=drop@1"); // the release does not return yet
      return "result";
    });
    const lease = await cluster.until("the lease is released", () => !cluster.leaseCount && stray);
    expect(lease.assertHeld).toThrow(expect.objectContaining({ code: "TSO_LEASE_LOST" }));
    expect(lease.signal.aborted).toBe(isAborted);
    expect(await result).toBe("result");
    expect(countLostResponses()).toBe(1);
  });

  test("a superseded holder keeps others out after its successor has finished", async () => {
    const first = await hold(a);
    await b.withLease("job", { ifHeld: "take-over" }, () => undefined);
    expect(isHeld(first.lease)).toBe(true);
    await expect(hold(b, { ifHeld: "fail" })).rejects.toMatchObject({ code: "TSO_LEASE_HELD" });
  });

  test.each([undefined, "wait", "fail"] as const)(
    "with %s, a caller whose grant was lost gets that lease with a full TTL",
    async (ifHeld) => {
      loseGrant();
      const holding = hold(cluster.client({ attemptTimeoutMs: 7_000 }), { ifHeld });
      const granted = await cluster.until("a grant", () => [...(cluster.view?.leases() ?? [])][0]);
      const { lease } = await holding;
      expect(lease.token).toBe(BigInt(granted.id));
      expect(countLostResponses()).toBe(1);
      cluster.kill(1);
      await cluster.pass(7_900);
      expect(isHeld(lease)).toBe(true);
    },
  );

  test("an aborted waiter releases a lease whose grant it has not received", async () => {
    loseGrant();
    const abort = new AbortController();
    const waiting = hold(a, { ...WAIT, signal: abort.signal });
    await cluster.until("a grant", () => cluster.leaseCount === 1);
    abort.abort("stop");
    await expect(waiting).rejects.toBe("stop");
    expect(countLostResponses()).toBe(1);
    expect(cluster.leaseCount).toBe(0);
  });

  test('with "wait", waiters outlast an outage that is longer than any deadline', async () => {
    await hold(a);
    const before = hold(b, WAIT);
    await cluster.pass(500);
    cluster.kill(1);
    await a.close();
    const during = hold(cluster.client(), WAIT, "other");
    await cluster.pass(3_700_000);
    await cluster.heal();
    expect(isHeld((await during).lease)).toBe(true);
    expect(isHeld((await before).lease)).toBe(true);
  });

  test("closing the client ends its waiters", async () => {
    await hold(a);
    const ends = Promise.allSettled([hold(b), hold(b)]);
    await cluster.pass(500);
    await b.close();
    expect(await ends).toMatchObject(Array(2).fill({ reason: { code: "TSO_CLOSED" } }));
  });

  test("the waiters of a client share one request, and run in order of arrival", async () => {
    const client = cluster.client({ callsMax: 1 });
    const first = await hold(a);
    const order: number[] = [];
    const numbers = Array.from({ length: 200 }, (_, index) => index);
    const all = numbers.map((number) => client.withLease("job", WAIT, () => order.push(number)));
    const sent = cluster.reached.get("client/before-send") ?? 0;
    await cluster.pass(5_000);
    expect((cluster.reached.get("client/before-send") ?? 0) - sent).toBeLessThan(10);
    await client.getSeq("orders");
    await first.release();
    await Promise.all(all);
    expect(order).toEqual(numbers);
  });

  test("waiters for many names keep a bounded number of requests open", async () => {
    const names = Array.from({ length: 100 }, (_, index) => `job ${index}`);
    const holders = await Promise.all(names.map((name) => hold(a, WAIT, name)));
    const all = names.map((name) => b.withLease(name, WAIT, () => name));
    await cluster.pass(250); // between two polls
    const count = (site: "client/before-send" | "client/before-delivery"): number =>
      cluster.reached.get(site) ?? 0;
    expect(count("client/before-send") - count("client/before-delivery")).toBe(32);
    await Promise.all(holders.map(({ release }) => release()));
    expect(await Promise.all(all)).toEqual(names);
  });

  test("a waiter that polls keeps its turn", async () => {
    for (let index = 0; index < 32; index++) {
      await hold(a, WAIT, `other ${index}`);
      hold(b, WAIT, `other ${index}`).catch(() => undefined);
    }
    const first = await hold(a);
    const polling = b.withLease("job", WAIT, ({ token }) => token);
    await cluster.pass(2_300);
    await first.release();
    expect(await a.withLease("job", WAIT, ({ token }) => token)).toBeGreaterThan(await polling);
  });

  test.each([
    ["vanishes", 1_100],
    ["aborts", 100],
    ["closes", 100],
    ["times out", 100],
  ])("a waiter that %s delays the next by less than %i ms", async (how, limitMs) => {
    const first = await hold(a);
    const { client, sleep } = cluster.suspendableClient();
    const abort = new AbortController();
    const deadlineMs = how === "times out" ? 300 : undefined;
    hold(client, { ...WAIT, deadlineMs, signal: abort.signal }).catch(() => undefined);
    await cluster.pass(200);
    const next = hold(b);
    if (how === "vanishes") sleep(60_000);
    if (how === "aborts") abort.abort();
    if (how === "closes") await client.close();
    await cluster.pass(200);
    const releasedAt = cluster.now;
    await first.release();
    expect((await next).startedAt - releasedAt).toBeLessThan(limitMs);
  });

  test.each(["returns", "throws", "closes"])(
    "holdAtLeastMs keeps others out after a replica %s",
    async (how) => {
      const job = { ifHeld: "fail", holdAtLeastMs: 30_000 } as const;
      const began = cluster.now;
      const result = a.withLease("job", job, () => (how === "throws" ? Promise.reject(how) : how));
      expect(await result.catch((error: unknown) => error)).toBe(how);
      if (how === "closes") await a.close();
      expect(cluster.now - began).toBeLessThan(200);
      await cluster.pass(29_700);
      await expect(hold(b, job)).rejects.toMatchObject({ code: "TSO_LEASE_HELD" });
      await cluster.pass(500);
      await hold(b, job);
    },
  );

  test.each([20, 5_000])(
    "a job of %i ms holds the lease for the longer of that and holdAtLeastMs",
    async (ms) => {
      const began = cluster.now;
      await a.withLease("job", { ...WAIT, holdAtLeastMs: 2_000 }, () => cluster.pass(ms));
      const lateMs = (await hold(b)).startedAt - began - Math.max(ms, 2_000);
      expect(lateMs).toBeGreaterThanOrEqual(0);
      expect(lateMs).toBeLessThan(200);
    },
  );

  test.each([300, 5_000])(
    "close() aborts a holder, and releases when it returns after %i ms",
    async (ms) => {
      const { lease, release } = await hold(a);
      const next = hold(b);
      const began = cluster.now;
      const closing = a.close();
      expect(lease.signal.reason).toMatchObject({ code: "TSO_LEASE_LOST" });
      void cluster.pass(ms).then(release);
      await closing;
      expect(Math.abs(cluster.now - began - Math.min(ms, 2_000))).toBeLessThan(100);
      const lateMs = (await next).startedAt - began - ms;
      expect(lateMs).toBeGreaterThanOrEqual(0);
      expect(lateMs).toBeLessThan(100);
    },
  );

  test("a holder that ignores close() loses the lease before the next one starts", async () => {
    const { lease } = await hold(a);
    await a.close();
    await hold(b);
    expect(isHeld(lease)).toBe(false);
  });

  test("a holder can close its own client", async () => {
    expect(await a.withLease("job", WAIT, () => a.close().then(() => "done"))).toBe("done");
    expect(cluster.leaseCount).toBe(0);
  });

  test.each([
    { ...WAIT, holdAtLeastMs: -1 },
    { ...WAIT, holdAtLeastMs: 5_001, ttlMs: 5_000 },
    { ifHeld: "take-over", holdAtLeastMs: 1_000 },
  ] as const)("the options %j are refused", async (options) => {
    await expect(hold(a, options)).rejects.toThrow(
      `TSO_INVALID_ARGUMENT: holdAtLeastMs ${options.holdAtLeastMs}`,
    );
  });

  test.each([
    ["no function", []],
    ["options but no function", [{}]],
    ["options after the function", [() => undefined, { ifHeld: "fail" }]],
    ["a string as its options", ["fail", () => undefined]],
    ["null as its options", [null, () => undefined]],
  ])("a call with %s is refused", async (_, rest) => {
    await expect(Reflect.apply(a.withLease, a, ["job", ...rest])).rejects.toThrow(
      /TSO_INVALID_ARGUMENT: .*withLease\(holder, options, fn\)/,
    );
  });

  test.each(["before", "during"])(
    "all default calls fail within the client's deadline if an outage begins %s their wait",
    async (when) => {
      hold(a).catch(() => undefined);
      await cluster.pass(100);
      if (when === "before") cluster.kill(1);
      const ends = Promise.allSettled([hold(b), hold(b), hold(b)]);
      if (when === "during") await cluster.pass(60_000).then(() => cluster.kill(1));
      const began = cluster.now;
      const [first, ...queued] = await Promise.race([ends, cluster.pass(10_250).then(() => [])]);
      expect(first?.status).toBe("rejected");
      expect(queued).toMatchObject(Array(2).fill({ reason: { code: "TSO_DEADLINE" } }));
      expect(cluster.now - began).toBeGreaterThan(8_900);
    },
  );

  test.each([
    [3_000, {}],
    [50_000, { deadlineMs: 90_000 }],
  ])("a default call outlasts an outage of %i ms with the options %j", async (ms, options) => {
    const first = await hold(a, { ttlMs: 120_000 });
    const waiting = hold(b, options);
    await cluster.pass(15_000);
    cluster.kill(1);
    await cluster.pass(ms);
    await cluster.heal();
    await first.release();
    expect(isHeld((await waiting).lease)).toBe(true);
  });

  test("acquireLease grants a lease to one caller at a time", async () => {
    const results = await Promise.allSettled([a, a, b].map((each) => each.acquireLease("job")));
    const granted = results.flatMap((each) => (each.status === "fulfilled" ? [each.value.id] : []));
    expect(results.filter(({ status }) => status === "rejected")).toMatchObject(
      Array(2).fill({ reason: { code: "TSO_LEASE_HELD" } }),
    );
    const [id = 0n] = granted;
    await a.releaseLease(id);
    expect((await b.acquireLease("job")).id).toBeGreaterThan(id);
  });

  test("exclusive callers and callers with the holder epoch 0 keep each other out", async () => {
    const shared = await a.acquireLease("job", { holderEpoch: 0n });
    await expect(b.acquireLease("job")).rejects.toMatchObject({ code: "TSO_LEASE_HELD" });
    await a.releaseLease(shared.id);
    await b.acquireLease("job");
    await expect(a.acquireLease("job", { holderEpoch: 0n })).rejects.toMatchObject({
      code: "TSO_FENCED",
    });
  });

  test("acquireLease returns the lease whose grant was lost", async () => {
    loseGrant();
    const { id } = await a.acquireLease("job");
    expect(countLostResponses()).toBe(1);
    expect([...(cluster.view?.leases() ?? [])].map((lease) => BigInt(lease.id))).toEqual([id]);
  });

  test("closing the client releases a lease whose grant is in flight", async () => {
    loseGrant();
    const ends = Promise.allSettled([a.acquireLease("job")]);
    await cluster.until("a grant", () => cluster.leaseCount === 1);
    await a.close();
    expect(await ends).toMatchObject([{ reason: { code: "TSO_OUTCOME_UNKNOWN" } }]);
    expect(cluster.leaseCount).toBe(0);
  });

  test("after an unknown outcome, the lease keeps out other clients, but not its own", async () => {
    const acquire = (client: OracleClient) => client.acquireLease("job", { ttlMs: 300_000 });
    loseGrant();
    const ends = Promise.allSettled([acquire(a)]);
    await cluster.until("a grant", () => cluster.leaseCount === 1);
    cluster.kill(1);
    expect(await ends).toMatchObject([{ reason: { code: "TSO_OUTCOME_UNKNOWN" } }]);
    await cluster.pass(5_000); // The cleanup fails too.
    await cluster.heal();
    await expect(acquire(b)).rejects.toMatchObject({ code: "TSO_LEASE_HELD" });
    await acquire(a);
    expect(cluster.leaseCount).toBe(1);
    await expect(acquire(a)).rejects.toMatchObject({ code: "TSO_LEASE_HELD" });
  });

  test("invalid options fail immediately, even for a waiter", async () => {
    const misspelt: WithLeaseOptions = JSON.parse('{ "ifHeld": "takeover" }');
    await expect(hold(a, misspelt)).rejects.toThrow('TSO_INVALID_ARGUMENT: ifHeld "takeover"');
    await expect(hold(a, { ...WAIT, ttlMs: 1_000 })).rejects.toMatchObject({
      code: "TSO_INVALID_ARGUMENT",
    });
    expect(cluster.leaseCount).toBe(0);
  });
});
