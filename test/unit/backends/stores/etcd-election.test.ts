/** Who leads, on an etcd that is silent, refuses, answers from an old state or is set back. */
import { status } from "@grpc/grpc-js";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { OracleInEtcd } from "../../../../src/backends/stores/etcd/administration.ts";
import { EtcdError } from "../../../../src/backends/stores/etcd/failures.ts";
import { raiseFence } from "../../../../src/backends/stores/etcd/history.ts";
import { fenceCodec, Keys } from "../../../../src/backends/stores/etcd/keys.ts";
import { EtcdMembers } from "../../../../src/backends/stores/etcd/members.ts";
import { StoreOnEtcd } from "../../../../src/backends/stores/etcd/store.ts";
import { put, transaction } from "../../../../src/backends/stores/etcd/transactions.ts";
import { METHODS, type Member } from "../../../../src/backends/stores/etcd/wire.ts";
import { headCodec } from "../../../../src/backends/stores/shared/head.ts";
import type { Epoch } from "../../../../src/lib/base/epoch.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import type { RequestOp, TxnRequest } from "../../../../src/lib/gen/etcdserverpb/rpc.ts";
import type { ServedLeadership } from "../../../../src/oracle/driver.ts";
import { storeDriver } from "../../../../src/oracle/drivers/store.ts";
import { OracleTables } from "../../../../src/oracle/rules/state.ts";
import { FakeEtcd, type Restore } from "../../../support/etcd/fake-etcd.ts";

const LEASE_SECONDS = 3;

let etcd: FakeEtcd;
const closing: (() => Promise<void>)[] = [];

beforeEach(() => {
  vi.useFakeTimers();
  etcd = new FakeEtcd(createPrng(1), [3, 6, 9]);
});
afterEach(async () => {
  const closed = Promise.all(closing.splice(0).map((close) => close()));
  await vi.advanceTimersByTimeAsync(30_000);
  await closed;
  vi.useRealTimers();
});

interface Server {
  readonly store: StoreOnEtcd;
  /** All that it was told about who leads. */
  readonly events: ServedLeadership[];
  readonly warnings: string[];
  /** The events of its log lines at level info. */
  readonly logged: string[];
  failure: unknown;
}

/** @param change replaces what a member does */
function serve(
  name: string,
  change: (member: Member) => Partial<Member> = () => ({}),
  create = etcd.value("/o/head") === undefined,
  subscribe = (store: StoreOnEtcd) => store.leadership(),
  prefix = "/o/",
): Server {
  const logged: string[] = [];
  const warnings: string[] = [];
  const logger = {
    ...silentLogger,
    info: ({ event }: { event: string }) => void logged.push(event),
    warn: (fields: { reason?: string }, text: string) =>
      void warnings.push(`${text} ${fields.reason}`),
  };
  const members = etcd.members(1).map((member) => ({ ...member, ...change(member) }));
  const store = new StoreOnEtcd(new EtcdMembers(members, undefined), {
    advertise: `${name}:1`,
    leaseSeconds: LEASE_SECONDS,
    create,
    logger: logger as never,
    prefix,
  });
  const server: Server = { store, events: [], warnings, logged, failure: undefined };
  void (async () => {
    for await (const event of subscribe(store)) server.events.push(event);
  })().catch((error: unknown) => {
    server.failure = error;
  });
  closing.push(() => store.close());
  return server;
}

const leads = ({ events }: Server): boolean => events.at(-1)?.role === "leader";

function epochOf({ events }: Server): Epoch {
  const last = events.at(-1);
  if (last?.role !== "leader") throw new Error(`it does not lead: ${JSON.stringify(last?.role)}`);
  return last.epoch;
}

const unavailable = (detail: string) => ({
  role: "unknown",
  reason: "store-unavailable",
  detail: expect.stringContaining(detail),
});

const delay = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

const isWrite = (request: unknown): boolean => ((request as TxnRequest).compare?.length ?? 0) > 0;

test("a server that is closed while it campaigns leaves nothing behind", async () => {
  for (let afterMs = 0; afterMs < 40; afterMs += 3) {
    etcd = new FakeEtcd(createPrng(afterMs + 1), [3, 6, 9]);
    const first = serve("first");
    await vi.advanceTimersByTimeAsync(afterMs);
    void first.store.close();
    await vi.advanceTimersByTimeAsync(100);
    const second = serve("second");
    await vi.advanceTimersByTimeAsync(500);
    expect(leads(second), `the first one was closed after ${afterMs} ms`).toBe(true);
    void second.store.close();
    await vi.advanceTimersByTimeAsync(1_000);
  }
});

describe("a leader that can renew its lease but cannot load the state", () => {
  /** Loads the state in each of its epochs, as a server does. `delay` precedes each range read. */
  const serveWith = (name: string, delay: () => Promise<unknown>): Server =>
    serve(
      name,
      (member) => ({
        call: async (method, request, options) => {
          if (method.path === METHODS.range.path && Object(request).revision > 0n) await delay();
          return member.call(method, request, options);
        },
      }),
      true,
      async function* (store) {
        const driver = storeDriver(store);
        for await (const event of driver.leadership()) {
          if (event.role === "leader") void driver.confirm(event.epoch);
          yield event;
        }
      },
    );
  const fail = () => Promise.reject(EtcdError.lost("member", "no response"));

  test("makes way for a healthy standby, even if another one fails too", async () => {
    const failing = [serveWith("first", fail), serveWith("second", fail)];
    await vi.advanceTimersByTimeAsync(1_000);
    const healthy = serve("healthy");
    await vi.advanceTimersByTimeAsync(16_000);
    expect(epochOf(healthy)).toBeLessThanOrEqual(3n);
    for (const { events } of failing) expect(events.at(-1)?.role).toBe("follower");
  });

  test("finishes eventually if the load is only slow", async () => {
    const server = serveWith("slow", () => new Promise((resolve) => setTimeout(resolve, 14_000)));
    await vi.advanceTimersByTimeAsync(120_000);
    const epoch = epochOf(server);
    await vi.advanceTimersByTimeAsync(60_000);
    expect(epochOf(server)).toBe(epoch);
  });
});

test("a user without write permission gets that error, and requests few leases", async () => {
  const { warnings, events } = serve("reader", (member) => ({
    call: (method, request, options) => {
      if (!isWrite(request)) return member.call(method, request, options);
      const refusal = { code: status.PERMISSION_DENIED, details: "etcdserver: permission denied" };
      return Promise.reject(new EtcdError("etcd:1", refusal));
    },
  }));
  await vi.advanceTimersByTimeAsync(4_000);
  expect(warnings).toEqual([expect.stringContaining("permission denied")]);
  expect(events.at(-1)).toEqual(unavailable("permission denied"));
  expect(etcd.grants).toBeLessThan(5);
});

test("reads that take longer than the lease cost no leadership", async () => {
  let isSlow = false;
  const server = serve("slow", (member) => ({
    call: async (method, request, options) => {
      if (isSlow) await new Promise((resolve) => setTimeout(resolve, 3_500));
      return member.call(method, request, options);
    },
  }));
  await vi.advanceTimersByTimeAsync(500);
  const epoch = epochOf(server);
  isSlow = true;
  await vi.advanceTimersByTimeAsync(60_000);
  expect(epochOf(server)).toBe(epoch);
  expect(server.events.filter(({ role }) => role === "leader")).toHaveLength(1);
});

/** Starts a server whose requests to etcd take the time that `findMs` returns. */
function serveSlowly(findMs: (path: string, request: unknown) => number) {
  return serve("slow", (member) => ({
    call: async (method, request, options) => {
      const ms = findMs(method.path, request);
      const answer = delay(ms).then(() => member.call(method, request, options));
      if (ms < options.timeoutMs) return answer;
      answer.catch(() => undefined);
      await delay(options.timeoutMs);
      throw EtcdError.lost(member.endpoint, "no response in time");
    },
  }));
}

test("a server takes over although etcd is slow to read the head, and slower to read a page", async () => {
  const server = serveSlowly((path, request) => {
    if (path === METHODS.range.path && Object(request).limit > 1n) return 20_000;
    return path === METHODS.txn.path && !isWrite(request) ? 2_500 : 0;
  });
  await vi.advanceTimersByTimeAsync(20_000);
  const opening = server.store.open(epochOf(server));
  const [opened] = await Promise.allSettled([opening, vi.advanceTimersByTimeAsync(120_000)]);
  expect(opened).toMatchObject({ status: "fulfilled" });
});

test.each([
  [0, 1_200],
  [0, 4_000],
  [1_500, 1_500],
])(
  "with reads of %i ms and writes of %i ms, a server takes over and sends commits once",
  async (readMs, writeMs) => {
    let writes = 0;
    const server = serveSlowly((path, request) => {
      if (isWrite(request)) writes += 1;
      return isWrite(request) || path === METHODS.leaseGrant.path ? writeMs : readMs;
    });
    const finish = async <T>(work: Promise<T>): Promise<T> => {
      await Promise.all([work, vi.advanceTimersByTimeAsync(20_000)]);
      return work;
    };
    await vi.advanceTimersByTimeAsync(20_000);
    const epoch = epochOf(server);
    await finish(server.store.open(epoch));
    expect(await finish(server.store.confirm(epoch))).toBe(true);
    expect(await finish(server.store.commit([], epoch))).toBe("committed");
    writes = 0;
    expect(await finish(server.store.commit([], epoch))).toBe("committed");
    expect(writes).toBe(1);
  },
);

test("a leadership that was denied by an old read continues", async () => {
  let old: unknown;
  const server = serve("denied", (member) => ({
    call: async (method, request, options) => {
      const answer = await member.call(method, request, options);
      return old !== undefined && method.path === METHODS.range.path ? (old as never) : answer;
    },
  }));
  await vi.advanceTimersByTimeAsync(1_000);
  const epoch = epochOf(server);
  old = { header: undefined, kvs: [], more: false };
  expect(await passing(server.store.confirm(epoch))).toBe(false);
  old = undefined;
  await vi.advanceTimersByTimeAsync(500);
  expect(server.events.filter(({ role }) => role === "leader")).toHaveLength(2);
  expect(epochOf(server)).toBe(epoch);
  expect(await passing(server.store.confirm(epoch))).toBe(true);
});

/** A connection that a test can cut. `error` is the result of the calls that `cuts` selects. */
class Link {
  cuts: ((request: unknown) => boolean) | undefined;
  error = { code: status.UNAVAILABLE, details: "connection refused" };
  hasStreams = true;

  readonly change = (member: Member): Partial<Member> => ({
    call: async (method, request, options) => {
      if (this.cuts?.(request)) throw new EtcdError("etcd:1", this.error);
      return member.call(method, request, options);
    },
    follow: async (...call) => this.hasStreams && member.follow(...call),
  });

  set(isUp: boolean): void {
    this.cuts = isUp ? undefined : () => true;
    this.hasStreams = isUp;
  }
}

const wait = (ms: number): Promise<unknown> => vi.advanceTimersByTimeAsync(ms);

/** Starts a server, and returns it once it leads and has opened the state. */
async function lead(name: string, link = new Link()): Promise<Server> {
  const server = serve(name, link.change);
  for (let ms = 0; !leads(server) && ms < 5_000; ms += 10) await wait(10);
  await passing(server.store.open(epochOf(server)));
  return server;
}

async function commit(server: Server, count: number): Promise<void> {
  for (let next = 1n; next <= count; next++) {
    const changes = [{ type: "sequence", key: "a", first: 0n, next }] as const;
    expect(await passing(server.store.commit(changes, epochOf(server)))).toBe("committed");
  }
}

function merge(restoredAtMs?: number, tables = new OracleTables()): Promise<unknown> {
  const oracle = new OracleInEtcd(new EtcdMembers(etcd.members(1), undefined), new Keys("/o/"));
  return passing(oracle.merge(tables, { digest: "recover", restoredAtMs }));
}

const NOW = Date.UTC(2030, 0, 1);

function expectStopped(server: Server, evidence: string): void {
  expect(server.failure).toMatchObject({
    code: "TSO_STORAGE",
    message: expect.stringContaining(evidence),
  });
  expect(etcd.holder("/o/")).toEqual({
    type: "rollback",
    reason: expect.stringContaining(evidence),
  });
}

/**
 * A leader commits after a snapshot and stops. Returns a standby that has seen those commits and is
 * cut off from etcd, and the function that restores the snapshot.
 */
async function witness() {
  const link = new Link();
  const first = await lead("first");
  const standby = serve("standby", link.change);
  const restore = etcd.copy();
  await commit(first, 5);
  await wait(600);
  link.set(false);
  await passing(first.store.close());
  return { link, standby, restore };
}

describe("a server that cannot use etcd", () => {
  test("stops claiming to lead after one lease, and leads again later", async () => {
    const link = new Link();
    const server = await lead("cut", link);
    link.set(false);
    await wait(2_000);
    expect(leads(server)).toBe(true);
    await wait(1_100);
    expect(server.events.at(-1)).toEqual(unavailable("connection refused"));
    link.error = { code: status.UNAVAILABLE, details: "etcdserver: no leader" };
    await wait(3_000);
    expect(server.events.at(-1)).toEqual(unavailable("no leader"));
    link.set(true);
    await wait(1_000);
    expect(leads(server)).toBe(true);
  });

  test("does not claim to lead based on stale reads, if its lease is not renewed", async () => {
    let old: unknown;
    let isCut = false;
    const server = serve("cut", (member) => ({
      call: async (...call) => {
        if (!isCut) old = await member.call(...call);
        return old as never;
      },
      follow: async (...call) => !isCut && member.follow(...call),
    }));
    await wait(1_200);
    isCut = true;
    await wait(3_500);
    expect(server.events.at(-1)).toEqual(unavailable("not renewed"));
  });

  test("lets another one lead, although etcd would still renew its lease", async () => {
    const link = new Link();
    const denied = await lead("denied", link);
    const standby = serve("standby");
    link.error = { code: status.PERMISSION_DENIED, details: "etcdserver: permission denied" };
    link.cuts = () => true;
    await wait(8_000);
    expect(denied.events.at(-1)).toEqual(unavailable("permission denied"));
    expect(leads(standby)).toBe(true);
  });
});

describe("a rollback", () => {
  test("keeps every server from leading until a merge accounts for the loss", async () => {
    const first = await lead("first");
    const restore = etcd.copy();
    await commit(first, 5);
    restore({ isBumped: true });
    await expect(commit(first, 1)).rejects.toMatchObject({ code: "TSO_STORAGE" });
    await wait(1_000);
    expectStopped(first, "commit 6 of epoch 1");

    const later = serve("later");
    await expect(merge()).rejects.toMatchObject({ code: "TSO_LOCKED" });
    await wait(10_000);
    expect(later.events.at(-1)).toEqual(unavailable("tsoracle recover --etcd-endpoints"));
    await merge(NOW);
    await wait(100);
    expect(leads(later)).toBe(true);
  });

  test("stays marked if the recovery fails", async () => {
    const first = await lead("first");
    await commit(first, 1);
    const restore = etcd.copy();
    await commit(first, 5);
    restore();
    await wait(1_000);
    const conflicting = new OracleTables();
    conflicting.change({ type: "sequence", key: "a", first: 50n, next: 60n });
    await expect(merge(NOW, conflicting)).rejects.toThrow('sequence "a"');
    await wait(120_000);
    expect(etcd.holder("/o/").type).toBe("rollback");
    await expect(merge()).rejects.toMatchObject({ code: "TSO_LOCKED" });
  });

  test.each<readonly [string, (restore: (how: Restore) => void) => void]>([
    ["a restore with a higher revision", (restore) => restore({ isBumped: true })],
    ["the deletion of all keys", () => etcd.remove("/o/")],
  ])("by %s is marked by a standby", async (_, rollBack) => {
    const { link, standby, restore } = await witness();
    rollBack(restore);
    await wait(5_000);
    link.set(true);
    await wait(1_000);
    expectStopped(standby, "had commit 6 of epoch 1");
    expect(standby.events.filter(({ role }) => role === "leader")).toEqual([]);
  });

  test.each<readonly [string, Restore]>([
    ["revision", {}],
    ["cluster ID", { isBumped: true, isNewCluster: true }],
  ])("that the head does not reveal shows in the %s", async (evidence, how) => {
    const idle = await lead("idle");
    const restore = etcd.copy();
    etcd.remove("/other/");
    await wait(600);
    restore(how);
    await wait(600);
    expectStopped(idle, evidence);
  });

  test("shows in the fence if another leader has reused the epoch and passed the head", async () => {
    await passing((await lead("first")).store.close());
    const before = etcd.copy();
    const { link, standby } = await witness();
    before({ isBumped: true });
    await commit(await lead("ignorant"), 10);
    link.set(true);
    await wait(1_000);
    expectStopped(standby, "epoch 2 began twice");
  });

  test("between a read and the campaign makes the campaign fail", async () => {
    const first = await lead("first");
    const epoch = epochOf(first);
    await passing(first.store.resign());
    const restore = etcd.copy();
    // The former leader still commits, because the fence has not been raised.
    const head = { reign: epoch, commit: 9, ended: [], changes: [] };
    await write(put(Buffer.from("/o/head"), headCodec.encode(head)));
    await passing(first.store.close());
    let fence: Buffer | undefined;
    const second = serve("second", (member) => ({
      call: async (method, request, options) => {
        if (fence !== undefined || !isWrite(request)) return member.call(method, request, options);
        restore({ isBumped: true });
        const answer = await member.call(method, request, options);
        fence = etcd.value("/o/fence");
        return answer;
      },
    }));
    await wait(1_000);
    expect(fence && fenceCodec.decode(fence).reign).toBe(epoch);
    expectStopped(second, "had commit 9");
  });

  test("is remembered while the mark cannot be stored, even if its traces disappear", async () => {
    const { link, standby, restore } = await witness();
    const forward = etcd.copy();
    restore({ isBumped: true });
    link.set(true);
    link.cuts = isWrite;
    link.error = {
      code: status.RESOURCE_EXHAUSTED,
      details: "etcdserver: database space exceeded",
    };
    await wait(5_000);
    expect(standby.failure).toBeUndefined();
    expect(standby.events.at(-1)).toEqual(unavailable("Cannot block the other servers"));
    forward({ isBumped: true });
    link.cuts = undefined;
    await wait(1_000);
    expectStopped(standby, "had commit 6 of epoch 1");
  });

  test("that an earlier release has marked blocks servers too", async () => {
    const mark = { reign: 1n, instance: "set-back 6f1c", endpoint: "" };
    await write(...raiseFence(new Keys("/o/"), mark));
    const server = serve("later", undefined, false);
    await wait(1_000);
    expect(server.events.at(-1)).toEqual(unavailable("tsoracle recover"));
  });
});

describe("no rollback is reported", () => {
  test.each<Restore>([{}, { isBumped: true, isNewCluster: true }])(
    "to a standby that has missed both a restore and its recovery: %j",
    async (how) => {
      const { link, standby, restore } = await witness();
      for (let write = 0; write < 100; write++) etcd.remove("/other/");
      link.set(true);
      link.cuts = isWrite; // it reads the latest revision, but cannot campaign
      await wait(3_000);
      link.set(false);
      await wait(3_000);
      restore(how);
      await wait(4_000);
      await merge(NOW);
      link.set(true);
      await wait(3_000);
      expect([standby.failure, leads(standby)]).toEqual([undefined, true]);
      await passing(standby.store.open(epochOf(standby)));
      await commit(standby, 1);
    },
  );

  test.each([1, 8, 9, 20])(
    "to a standby that has missed an import and %i leaders",
    async (count) => {
      const { link, standby } = await witness();
      await merge();
      for (let at = 0; at < count; at++) await passing((await lead(`other-${at}`)).store.close());
      link.set(true);
      await wait(3_000);
      expect([standby.failure, leads(standby)]).toEqual([undefined, true]);
    },
  );
});

describe("a prefix without data", () => {
  test("is logged by the first leader only", async () => {
    const first = await lead("first");
    await passing(first.store.close());
    const second = await lead("second");
    expect([first, second].map(({ logged }) => logged.includes("data-created"))).toEqual([
      true,
      false,
    ]);
  });

  test("is refused without `create`, also if etcd is reachable only later", async () => {
    const link = new Link();
    link.set(false);
    const server = serve("careful", link.change, false);
    await passing(server.store.check());
    link.set(true);
    await wait(1_000);
    const refusal = {
      code: "TSO_WRONG_FORMAT",
      message: expect.stringContaining("/o/ has no data"),
    };
    expect(server.failure).toMatchObject(refusal);
    await expect(passing(server.store.check())).rejects.toMatchObject(refusal);
    expect(etcd.value("/o/fence")).toBeUndefined();

    await merge();
    const later = serve("later", undefined, false);
    await wait(500);
    expect(leads(later)).toBe(true);
  });
});

function write(...operations: readonly RequestOp[]): Promise<unknown> {
  const members = new EtcdMembers(etcd.members(1), undefined);
  return passing(members.call(METHODS.txn, transaction([], operations, []), { timeoutMs: 1_000 }));
}

async function passing<T>(work: Promise<T>): Promise<T> {
  let isOver = false;
  const over = (): void => {
    isOver = true;
  };
  work.then(over, over);
  while (!isOver) await vi.advanceTimersByTimeAsync(5);
  return work;
}

test.each([
  ["/o/", "/o/staging/", false],
  ["/o/staging/", "/o/", false],
  ["/o/", "/o2/", true],
  ["/o/a/", "/o/b/", true],
])("beside %s, a new oracle in %s is accepted: %s", async (existing, prefix, isAccepted) => {
  const first = serve("first", undefined, true, undefined, existing);
  await vi.advanceTimersByTimeAsync(500);
  const second = serve("second", undefined, true, undefined, prefix);
  await vi.advanceTimersByTimeAsync(500);
  expect([leads(first), leads(second)]).toEqual([true, isAccepted]);
  expect(Object(second.failure).code).toBe(isAccepted ? undefined : "TSO_INVALID_OPTION");
  expect(etcd.value(`${prefix}fence`) !== undefined).toBe(isAccepted);
});
