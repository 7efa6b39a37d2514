/** Imports into an etcd in memory, also where they are cut off. In virtual time. */
import { status } from "@grpc/grpc-js";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { OracleInEtcd } from "../../../../src/backends/stores/etcd/administration.ts";
import { EtcdError } from "../../../../src/backends/stores/etcd/failures.ts";
import { Keys } from "../../../../src/backends/stores/etcd/keys.ts";
import { EtcdMembers } from "../../../../src/backends/stores/etcd/members.ts";
import { StoreOnEtcd } from "../../../../src/backends/stores/etcd/store.ts";
import { METHODS, type Member } from "../../../../src/backends/stores/etcd/wire.ts";
import { armFailpoint } from "../../../../src/lib/base/failpoints.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import type { ServedLeadership } from "../../../../src/oracle/driver.ts";
import { OracleTables } from "../../../../src/oracle/rules/state.ts";
import { FakeEtcd } from "../../../support/etcd/fake-etcd.ts";

const keys = new Keys("/o/");
let etcd: FakeEtcd;
const closing: (() => Promise<void>)[] = [];

beforeEach(() => {
  vi.useFakeTimers();
  etcd = new FakeEtcd(createPrng(1), [3, 6, 9]);
});
afterEach(async () => {
  for (const close of closing.splice(0)) await during(close());
  vi.useRealTimers();
});

/** Lets time pass until `work` has ended. */
async function during<T>(work: Promise<T>): Promise<T> {
  let isOver = false;
  const over = (): void => {
    isOver = true;
  };
  work.then(over, over);
  while (!isOver) await vi.advanceTimersByTimeAsync(20);
  return work;
}

function oracle(members: readonly Member[] = etcd.members(1)): OracleInEtcd {
  return new OracleInEtcd(new EtcdMembers(members, undefined), keys);
}

/** Sequences that have granted `next - 1` numbers each, and a lease. */
function state(count: number, next: bigint): OracleTables {
  const tables = new OracleTables();
  tables.change({ type: "clock", clock: 1_000 });
  tables.change({ type: "high-water", highWater: 5_000 });
  for (let at = 0; at < count; at++) {
    tables.change({ type: "sequence", key: `key-${at}`, first: 1n, next });
  }
  const lease = { holder: new Uint8Array([1]), holderEpoch: 1n, ttlMs: 500 };
  tables.change({
    type: "lease",
    lease: { id: 4_000, bound: 4_000, expiresAtMs: 1_500, ...lease },
  });
  return tables;
}

function openStore(create: boolean): StoreOnEtcd {
  const own = { advertise: "s:1", leaseSeconds: 2, create, logger: silentLogger, prefix: "/o/" };
  const store = new StoreOnEtcd(new EtcdMembers(etcd.members(1), undefined), own);
  closing.push(() => store.close());
  return store;
}

/** The last thing that a server on the same etcd hears about who leads. */
function server(): { readonly hears: () => ServedLeadership | undefined } {
  const store = openStore(false);
  let last: ServedLeadership | undefined;
  void (async () => {
    for await (const event of store.leadership()) last = event;
  })();
  return { hears: () => last };
}

test("servers lead after an import, and imports are refused while one serves", async () => {
  await during(oracle().merge(state(10, 5n), { digest: "file" }));
  const waiting = server();
  await vi.advanceTimersByTimeAsync(5_000);
  expect(waiting.hears()).toMatchObject({ role: "leader" });
  await expect(during(oracle().merge(state(10, 5n), { digest: "file" }))).rejects.toThrow(
    /server at s:1 is using/,
  );
});

test("after a restored backup, servers lead under epochs that derive from the clock", async () => {
  const nowMs = Date.UTC(2030, 0, 1);
  await during(oracle().merge(state(10, 5n), { digest: "file", restoredAtMs: nowMs }));
  const waiting = server();
  await vi.advanceTimersByTimeAsync(5_000);
  expect(waiting.hears()).toEqual({ role: "leader", epoch: BigInt(nowMs * 1_000 + 1) });
  expect((await during(oracle().read())).faults).toEqual([]);
});

test("an import can be repeated, and raises the values that have since advanced", async () => {
  expect(await during(oracle().merge(state(10, 5n), { digest: "a" }))).toHaveLength(13);
  expect(await during(oracle().merge(state(10, 5n), { digest: "a" }))).toEqual([]);
  expect(await during(oracle().merge(state(3, 9n), { digest: "b" }))).toHaveLength(3);
  const { tables, faults, holder } = await during(oracle().read());
  expect(faults).toEqual([]);
  expect(holder).toEqual({ type: "none" });
  expect([tables.sequence("key-2")?.next, tables.sequence("key-3")?.next]).toEqual([9n, 5n]);
});

test("a large import that is cut off keeps servers from leading until it was repeated", async () => {
  const imported = state(10_000, 5n);
  let transactions = 0;
  const [member] = etcd.members(1) as [Member];
  const failing: Member = {
    ...member,
    call: (method, request, options) => {
      if (method.path === METHODS.txn.path) transactions += 1;
      // two to hold the key, two to open, and the first commit
      if (transactions <= 5) return member.call(method, request, options);
      const details = "the connection was lost";
      return Promise.reject(new EtcdError("e:1", { code: status.UNAVAILABLE, details }));
    },
  };
  await expect(during(oracle([failing]).merge(imported, { digest: "a" }))).rejects.toThrow(
    /repeat the import/,
  );
  const waiting = server();
  await vi.advanceTimersByTimeAsync(120_000);
  expect(waiting.hears()).toMatchObject({
    reason: "store-unavailable",
    detail: expect.stringContaining("import"),
  });
  const cut = await during(oracle().read());
  expect(cut.faults).toEqual([]);
  expect(cut.tables.sequenceCount).toBeGreaterThan(0);
  expect(cut.tables.sequenceCount).toBeLessThan(10_000);

  await expect(during(oracle().merge(state(1, 2n), { digest: "b" }))).rejects.toThrow(
    /another file/,
  );
  const changes = await during(oracle().merge(imported, { digest: "a" }));
  expect(changes.length).toBe(10_000 - cut.tables.sequenceCount);
  await vi.advanceTimersByTimeAsync(5_000);
  expect(waiting.hears()).toMatchObject({ role: "leader" });
  const { tables } = await during(oracle().read());
  expect(tables).toMatchObject({ sequenceCount: 10_000, leaseCount: 1, highWater: 5_000 });
});

test("an import that has written nothing blocks servers, and another file completes it", async () => {
  const disarm = armFailpoint("store-import/blocked", () => Promise.reject(new Error("cut off")));
  const cut = during(oracle().merge(state(1, 2n), { digest: "a" })).finally(disarm);
  await expect(cut).rejects.toThrow(/repeat the import/);
  const waiting = server();
  await vi.advanceTimersByTimeAsync(120_000);
  expect(waiting.hears()).toMatchObject({ reason: "store-unavailable" });
  expect(await during(oracle().create([]))).toBe("importing");
  await expect(during(openStore(true).check())).rejects.toThrow("already has data");
  await during(oracle().merge(state(1, 5n), { digest: "b" }));
  await vi.advanceTimersByTimeAsync(5_000);
  expect(waiting.hears()).toMatchObject({ role: "leader" });
});

test("of two concurrent initialisations, one creates the state", async () => {
  const seeds = [1_000, 2_000];
  const results = await during(
    Promise.all(seeds.map((highWater) => oracle().create([{ type: "high-water", highWater }]))),
  );
  expect(results.toSorted()).toEqual(["created", "occupied"]);
  const { tables, faults } = await during(oracle().read());
  expect([tables.highWater, faults]).toEqual([seeds[results.indexOf("created")], []]);
});

const settings = { maxClaims: 20_000, retentionMs: 0, maxSessions: 20_000 };

/** With a claim for each number of one sequence, and sessions with an answer each. */
function claimed(claims: number, sessions: number): OracleTables {
  const tables = state(0, 1n);
  tables.change({ type: "sequence", key: "a", first: 1n, next: BigInt(claims) + 1n });
  tables.change({ type: "claim-settings", settings, undatedUntilMs: 0 });
  for (let at = 0; at < claims; at++) {
    const claim = { first: BigInt(at) + 1n, count: 1, atMs: 900 };
    tables.change({ type: "claim", key: "a", name: `order-${at}`, claim });
  }
  tables.change({ type: "sessions-opened", through: sessions });
  for (let id = 1; id <= sessions; id++) {
    tables.change({ type: "session", id, session: { done: 4, usedAtMs: 950 } });
    const outcome = { type: "granted", starts: [1n] } as const;
    tables.change({ type: "session-answer", id, serial: 5, outcome });
  }
  return tables;
}

test("claims and sessions are imported, even if that is cut off", async () => {
  const imported = claimed(9_000, 100);
  const [member] = etcd.members(1) as [Member];
  let transactions = 0;
  const failing: Member = {
    ...member,
    call: (method, request, options) => {
      if (method.path === METHODS.txn.path) transactions += 1;
      if (transactions <= 5) return member.call(method, request, options);
      const details = "the connection was lost";
      return Promise.reject(new EtcdError("e:1", { code: status.UNAVAILABLE, details }));
    },
  };
  await expect(during(oracle([failing]).merge(imported, { digest: "a" }))).rejects.toThrow(
    /repeat the import/,
  );
  const cut = await during(oracle().read());
  expect(cut.faults).toEqual([]);
  expect(cut.tables.claims).toMatchObject({ settings, sessionsOpened: 100, answerCount: 100 });
  expect(cut.tables.claims.count).toBeGreaterThan(0);
  expect(cut.tables.claims.count).toBeLessThan(9_000);

  await during(oracle().merge(imported, { digest: "a" }));
  expect(await during(oracle().merge(imported, { digest: "a" }))).toEqual([]);
  const { faults, tables } = await during(oracle().read());
  expect(faults).toEqual([]);
  expect(tables.claims).toMatchObject({ count: 9_000, sessionsOpened: 100, answerCount: 100 });
  expect(tables.claims.claim("a", "order-17")).toMatchObject({ first: 18n, atMs: 900 });
  expect(tables.claims.claim("a", "order-8999")).toMatchObject({ first: 9_000n, atMs: 900 });
  expect(tables.claims.session(100)).toEqual({ done: 4, usedAtMs: 950 });
});

test("sessions that need more than one transaction are left out, and no id is used again", async () => {
  await during(oracle().merge(claimed(10, 9_000), { digest: "a" }));
  const { faults, tables } = await during(oracle().read());
  expect(faults).toEqual([]);
  expect(tables.claims).toMatchObject({ count: 10, sessionCount: 0, sessionsOpened: 9_000 });
});

test("claims keep their age if the imported clock is ahead", async () => {
  await during(oracle().merge(claimed(10, 0), { digest: "a" }));
  const ahead = new OracleTables();
  ahead.change({ type: "clock", clock: 5_000 });
  await during(oracle().merge(ahead, { digest: "b" }));
  const { tables } = await during(oracle().read());
  expect(tables.clock).toBe(5_000);
  expect(tables.claims.claim("a", "order-1")).toMatchObject({ atMs: 4_900 });
});
