import { describe, expect, test } from "vitest";
import { defineMachine, table } from "../../../../src/app/index.ts";
import { FaultyProcess } from "../../../support/host-log/faulty-process.ts";
import { countTo, ledger, Pods } from "./pods.ts";

const FROM_START = { from: "start" };

const orders = defineMachine({
  state: { statuses: table<string, string>() },
  feed: { retentionBytes: 1_000_000 },
  commands: { put: ({ statuses }, status: string) => void statuses.set("order", status) },
});

/** Starts a leader whose process can fail, and a follower. */
async function startPair(pods: Pods) {
  const process = new FaultyProcess(pods.hosts);
  const leader = await pods.start({ orders }, { process });
  return { process, leader, follower: await pods.start({ orders }) };
}

describe("a consumer runs on one node at a time", () => {
  test.each([2_000, 5_000, 9_000, 15_000])(
    "a write that waits for the end of an outage of %i ms leaves no stale copy",
    async (outageMs) => {
      using pods = new Pods();
      const { process, leader, follower } = await startPair(pods);
      let copy: unknown;
      let isFirst = true;
      for (const { consume } of [leader, follower]) {
        consume(
          "orders",
          "copy",
          async ({ writes: [write] }, { signal }) => {
            if (isFirst) {
              isFirst = false;
              process.cut(outageMs);
              await process.timers.wait(outageMs, signal);
              signal.throwIfAborted();
            }
            copy = write?.type === "set" && write.row;
          },
          FROM_START,
        );
      }
      await follower.machines.orders.put("open");
      await pods.pass(500);
      await follower.machines.orders.put("paid");
      await pods.pass(outageMs + 2_000);
      expect(copy).toBe("paid");
    },
  );

  test("a handler is aborted in time even if its node read its last record late", async () => {
    using pods = new Pods();
    const { backend } = pods.hosts;
    let readsResumeAt = 0;
    let isCut = false;
    const leader = await pods.start(
      { orders },
      {
        backend: {
          ...backend,
          append: (bytes) => (isCut ? new Promise(() => undefined) : backend.append(bytes)),
          async *read(from, signal) {
            for await (const page of backend.read(from, signal)) {
              await pods.pass(Math.max(0, readsResumeAt - pods.hosts.timers.now()));
              if (isCut && readsResumeAt === 0) await new Promise(() => undefined);
              yield page;
            }
          },
        },
      },
    );
    const follower = await pods.start({ orders });
    const signals: AbortSignal[] = [];
    const overlaps: boolean[] = [];
    for (const { consume } of [leader, follower]) {
      const handle = (_: unknown, { signal }: { signal: AbortSignal }) => {
        overlaps.push(signals.some(({ aborted }) => !aborted));
        signals.push(signal);
        return pods.hosts.timers.wait(60_000, signal).then(() => signal.throwIfAborted());
      };
      consume("orders", "copy", handle, FROM_START);
    }
    await leader.machines.orders.put("open");
    await pods.pass(1_000);
    await leader.log.barrier();

    readsResumeAt = pods.hosts.timers.now() + 2_500;
    const late = leader.log.barrier();
    await pods.pass(10);
    isCut = true;
    await late;
    readsResumeAt = 0;
    await pods.pass(6_000);
    expect(overlaps).toEqual([false, false]);
  });

  test.each(["cut", "pause"] as const)(
    "after a %s, the former leader begins no handler of its backlog",
    async (fault) => {
      using pods = new Pods();
      const { process, leader, follower } = await startPair(pods);
      await Promise.all(countTo(300).map(() => leader.machines.orders.put("open")));
      const runners: string[] = [];
      const handleOn = (name: string, timers: typeof process.timers) => () => {
        if (runners.at(-1) !== name) runners.push(name);
        return new Promise<void>((resolve) => timers.after(50, resolve));
      };
      leader.consume("orders", "mail", handleOn("leader", process.timers), FROM_START);
      follower.consume("orders", "mail", handleOn("follower", pods.hosts.timers), FROM_START);
      await pods.pass(1_000);
      process[fault](7_000);
      await pods.pass(9_000);
      expect(runners).toEqual(["leader", "follower"]);
    },
  );

  test("a paused handler is aborted soon after it resumes, if the log stays unreachable", async () => {
    using pods = new Pods();
    const { process, leader } = await startPair(pods);
    const signals: AbortSignal[] = [];
    const handle = (_: unknown, { signal }: { signal: AbortSignal }) => {
      signals.push(signal);
      return process.timers.wait(60_000, signal);
    };
    leader.consume("orders", "copy", handle, FROM_START);
    await leader.machines.orders.put("open");
    await pods.pass(500);
    process.pause(4_000);
    process.cut(20_000);
    await pods.pass(5_200);
    expect(signals.map(({ reason }) => reason?.code)).toEqual(["TSO_LEASE_LOST"]);
    expect(pods.events).toContain("consumers-paused");
  });

  test("a leader beyond its lease does not take the cursor from its successor", async () => {
    using pods = new Pods();
    const { process, leader, follower } = await startPair(pods);
    await leader.machines.orders.put("open");
    let attempts = 0;
    const handle = (_: unknown, { signal }: { signal: AbortSignal }) => {
      attempts += 1;
      return pods.hosts.timers.wait(10_000, signal).then(() => signal.throwIfAborted());
    };
    leader.consume("orders", "copy", handle, FROM_START);
    follower.consume("orders", "copy", handle, FROM_START);
    await pods.pass(1_000);
    process.cut(7_000);
    await pods.pass(30_000);
    expect(attempts, "one attempt on each node").toBe(2);
  });
});

describe("a callback that ignores its signal during a stall of the log", () => {
  /** The time that passes in `startCopy`. */
  const OBSERVED_MS = 20_000;

  /** The first callback stalls the log of a single node, and takes `firstMs`. */
  async function startCopy(pods: Pods, callback: string, firstMs: number) {
    const process = new FaultyProcess(pods.hosts);
    const app = await pods.start({ orders }, { process });
    const written: unknown[] = [];
    const signals: AbortSignal[] = [];
    const copy = async (status: unknown, signal: AbortSignal) => {
      if (signals.push(signal) === 1) {
        await app.machines.orders.put("paid");
        process.cut(3_500);
        await pods.pass(firstMs);
      }
      written.push(status);
    };
    const rebuild = (_: unknown, { signal }: { signal: AbortSignal }) => copy("open", signal);
    await app.machines.orders.put("open");
    app.consume(
      "orders",
      "copy",
      ({ writes: [write] }, { signal }) => copy(write?.type === "set" && write.row, signal),
      callback === "rebuild" ? { rebuild } : FROM_START,
    );
    await pods.pass(OBSERVED_MS);
    expect(signals[0]?.reason).toMatchObject({ code: "TSO_LEASE_LOST" });
    return { app, written };
  }

  const WAITS = [
    ["handler", 60_000],
    ["rebuild", 600_000],
  ] as const;

  test.each(WAITS)("a %s of %i ms is not overtaken by its own node", async (callback, waitMs) => {
    using pods = new Pods();
    const { written } = await startCopy(pods, callback, waitMs);
    await pods.pass(waitMs);
    expect(written).toEqual(["open", "paid"]);
    expect(pods.events).not.toContain("consumer-abandoned");
  });

  test.each(WAITS)("a %s that hangs is repeated soon after %i ms", async (callback, waitMs) => {
    using pods = new Pods();
    const { app, written } = await startCopy(pods, callback, 10 * waitMs);
    await pods.pass(waitMs - OBSERVED_MS + 5_000);
    expect(pods.events).toContain("consumer-abandoned");
    expect(written[0]).toBe("open");
    await app.machines.orders.put("shipped");
    await pods.pass(500);
    expect(written.at(-1)).toBe("shipped");
  });

  test.each(["a close", "a new leader"])("a handler that hangs is abandoned at %s", async (end) => {
    using pods = new Pods();
    const { app } = await startCopy(pods, "handler", 600_000);
    expect(pods.events).not.toContain("consumer-abandoned");
    if (end === "a close") await app.close();
    else await (await pods.start({ orders })).log.lead();
    await pods.pass(5_000);
    expect(pods.events).toContain("consumer-abandoned");
  });
});

describe("a healthy leader finishes its callbacks at the first attempt", () => {
  interface Conditions {
    readonly nodes?: number;
    readonly electionTimeoutMs?: number;
    readonly appendMs?: number;
    /** The time for which the callback computes, before it waits for `waitMs`. */
    readonly blockMs?: number;
    readonly waitMs: number;
    readonly isBusy?: boolean;
    /** The duration of one append in every seven seconds. */
    readonly stallMs?: number;
    readonly rebuilds?: boolean;
  }

  test.each<Conditions>([
    { nodes: 1, blockMs: 3_000, waitMs: 200 },
    { electionTimeoutMs: 30_000, blockMs: 3_000, waitMs: 200 },
    { appendMs: 900, isBusy: true, waitMs: 20_000 },
    { electionTimeoutMs: 15_000, appendMs: 1_400, waitMs: 5_000 },
    { electionTimeoutMs: 500, appendMs: 200, waitMs: 20_000 },
    { electionTimeoutMs: Number.POSITIVE_INFINITY, stallMs: 5_000, waitMs: 20_000 },
    { electionTimeoutMs: 30_000, stallMs: 3_000, rebuilds: true, waitMs: 40_000 },
    { stallMs: 1_800, waitMs: 40_000 },
  ])("%o", async ({ nodes = 2, electionTimeoutMs, appendMs = 5, waitMs, ...conditions }) => {
    using pods = new Pods();
    const outcomes: string[] = [];
    const work = async (_: unknown, { signal }: { signal: AbortSignal }) => {
      pods.hosts.block(conditions.blockMs ?? 0);
      await pods.hosts.timers.wait(waitMs, signal);
      outcomes.push(signal.aborted ? "aborted" : "finished");
      signal.throwIfAborted();
    };
    const apps = [];
    for (const _ of countTo(nodes)) apps.push(await pods.start({ ledger }, { electionTimeoutMs }));
    const [leader = expect.fail()] = apps;
    await leader.machines.ledger.issue("a");
    for (const { consume } of apps) {
      consume("ledger", "out", work, conditions.rebuilds ? { rebuild: work } : FROM_START);
    }
    for (let second = 1; outcomes.length === 0 && second < 120; second++) {
      pods.appendMs = (second % 7 === 0 && conditions.stallMs) || appendMs;
      if (conditions.isBusy || second % 7 === 0) void leader.read(() => undefined);
      await pods.pass(1_000);
    }
    expect(outcomes).toEqual(["finished"]);
    expect(pods.events).toEqual([]);
  });
});

test("a consumer continues on a log whose appends take most of the election timeout", async () => {
  using pods = new Pods();
  const { machines, consume } = await pods.start({ ledger });
  // A lease leaves room for about 25 changes.
  await Promise.all(countTo(40).map(() => machines.ledger.issue("a")));
  pods.appendMs = 2_500;
  const published = new Set<unknown>();
  const publish = async (key: unknown, signal: AbortSignal) => {
    await pods.hosts.timers.wait(20, signal);
    signal.throwIfAborted();
    published.add(key);
  };
  consume("ledger", "out", ({ writes }, { signal }) => publish(writes[0]?.key, signal), FROM_START);
  await pods.pass(90_000);
  expect([...published]).toEqual(countTo(40));
});

test("idle consumers append nothing", async () => {
  using pods = new Pods();
  const { consume } = await pods.start({ ledger }, { electionTimeoutMs: 60_000 });
  const countAppends = async () => {
    await pods.pass(5_000);
    const before = pods.hosts.log.last;
    await pods.pass(20_000);
    return pods.hosts.log.last - before;
  };
  const without = await countAppends();
  consume("ledger", "a", () => undefined, { ...FROM_START, alongside: ["b"] });
  consume("ledger", "b", () => undefined, { ...FROM_START, alongside: ["a"] });
  expect(await countAppends()).toBeLessThanOrEqual(without);
});

test("a handler that is interrupted by lead() causes no warning about the log", async () => {
  using pods = new Pods();
  const { leader, follower } = await startPair(pods);
  leader.consume("orders", "copy", () => pods.pass(2_000), FROM_START);
  await leader.machines.orders.put("open");
  await pods.pass(500);
  await follower.log.lead();
  await pods.pass(5_000);
  expect(pods.events).toEqual([]);
});
