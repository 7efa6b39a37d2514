/**
 * The oracle on a fenced store that is slow, fails, loses answers, and is shared with other
 * processes.
 */
import { describe, expect, test } from "vitest";
import { type Epoch, epoch } from "../../../../src/lib/base/epoch.ts";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import { InvariantViolation } from "../../../../src/lib/base/invariant.ts";
import type {
  ConsensusDriver,
  FencedStore,
  ServedLeadership,
  Submitted,
} from "../../../../src/oracle/driver.ts";
import { type MemoryCommit, memoryDriver } from "../../../../src/oracle/drivers/memory.ts";
import { storeDriver } from "../../../../src/oracle/drivers/store.ts";
import type { OracleCommand } from "../../../../src/oracle/rules/command.ts";
import { resolveLimits } from "../../../../src/oracle/rules/limits.ts";
import { type SharedProcess, SharedRow } from "../../../support/oracle/shared-store.ts";

const LIMITS = resolveLimits({ maxKeys: 100_000 });
const ONE: OracleCommand = { type: "sequence", groups: [[{ key: "key", count: 1 }]] };

describe("group commit", () => {
  test("commands of one turn share one commit", async () => {
    const driver = memoryDriver();
    await subscribed(driver);
    const { commits } = driver;
    const submitted = await Promise.all(Array.from({ length: 1_000 }, () => driver.submit(ONE)));
    expect(starts(submitted)).toEqual(Array.from({ length: 1_000 }, (_, start) => BigInt(start)));
    expect(driver.commits - commits).toBe(1);
  });

  test("commands that arrive during a commit are in the next one", async () => {
    const driver = memoryDriver();
    await subscribed(driver);
    const { commits } = driver;
    const gate = Promise.withResolvers<MemoryCommit>();
    driver.script(gate.promise as Promise<"committed">);
    const first = driver.submit(ONE);
    await turns();
    const later = Array.from({ length: 100 }, () => driver.submit(ONE));
    await turns();
    const more = Array.from({ length: 100 }, () => driver.submit(ONE));
    expect(driver.commits - commits).toBe(0);
    gate.resolve("committed");
    expect(starts(await Promise.all([first, ...later, ...more]))).toEqual(
      Array.from({ length: 201 }, (_, start) => BigInt(start)),
    );
    expect(driver.commits - commits).toBe(2);
  });

  test("no commit holds many more changes than its bound, and none splits a command", async () => {
    const row = new SharedRow();
    const { driver } = await sharing(row);
    const take = (of: number) => {
      const keys = Array.from({ length: 3_000 }, (_, group) => `key ${of} ${group}`);
      const groups = keys.map((key) => [{ key, count: 1 }]);
      return driver.submit({ type: "sequence", groups });
    };
    // The bound is 8,192 changes, which three commands reach.
    await Promise.all(Array.from({ length: 7 }, (_, of) => take(of)));
    await Promise.all(Array.from({ length: 7 }, () => take(0)));
    expect(row.commits.slice(1).map(({ changes }) => changes.length)).toEqual([
      ...[9_000, 9_000, 3_000],
      ...[3_000, 3_000, 3_000], // one for each sequence, however often it is used
    ]);
    expect(driver.view().sequence("key 0 2999")?.next).toBe(8n);
  });

  test("a store can copy and keep the claims that it is given", async () => {
    const row = new SharedRow();
    const store = Object.assign(row.process(), { claims: true });
    const driver = storeDriver(store);
    const { leaderEpoch } = await subscribed(driver);
    const settings = { retentionMs: 0, maxClaims: 100, maxSessions: 1 };
    await driver.submit({ type: "claim-settings", epoch: leaderEpoch, now: 1_000, settings });
    await driver.submit(ONE);
    const names = Array.from({ length: 20 }, (_, order) => `order ${order}`);
    const asked = names.map((name) => ({
      type: "claim" as const,
      blocks: [{ key: "key", count: 1 }],
      name,
    }));
    await driver.submit({ type: "claim-blocks", epoch: leaderEpoch, now: 1_000, requests: asked });
    const claims = names.map((name, order) => ({
      type: "claim",
      key: "key",
      name,
      claim: { first: BigInt(order + 1), count: 1, atMs: expect.any(Number) },
    }));
    for (const changes of [row.commits.at(-1)?.changes ?? [], row.tables.capture()]) {
      expect(
        [...changes].map((change) => ({ ...change })).filter(({ type }) => type === "claim"),
      ).toEqual(claims);
    }
  });

  test("the state is not visible before its commit returned", async () => {
    const driver = memoryDriver();
    const { leaderEpoch } = await subscribed(driver);
    const before = { highWater: driver.view().highWater, leases: driver.view().leaseCount };
    const gate = Promise.withResolvers<MemoryCommit>();
    driver.script(gate.promise as Promise<"committed">);
    let settled = false;
    const submitted = Promise.all([
      driver.submit({ type: "advance", epoch: leaderEpoch, now: 2_000, atLeast: 50_000 }),
      driver.submit({
        type: "lease-acquire",
        epoch: leaderEpoch,
        now: 2_000,
        holder: Uint8Array.of(1),
        holderEpoch: 1n,
        ttlMs: 100,
      }),
      driver.submit(ONE),
    ]).finally(() => {
      settled = true;
    });
    await turns();
    const { highWater, leaseCount, clock, sequenceCount } = driver.view();
    expect({ settled, highWater, leases: leaseCount, clock, sequenceCount }).toEqual({
      settled: false,
      ...before,
      clock: 1_000,
      sequenceCount: 0,
    });
    gate.resolve("committed");
    await submitted;
    expect(driver.view()).toMatchObject({
      highWater: 50_001,
      leaseCount: 1,
      clock: 2_000,
      sequenceCount: 1,
    });
  });

  test("claims are not visible before their commit returned, and not there if it was refused", async () => {
    const store: FencedStore = Object.assign(new SharedRow().process(), { claims: true });
    const driver = storeDriver(store);
    const { leaderEpoch } = await subscribed(driver);
    const settings = { retentionMs: 0, maxClaims: 10_000, maxSessions: 1 };
    await driver.submit({ type: "claim-settings", epoch: leaderEpoch, now: 1_000, settings });
    const commit = store.commit.bind(store);
    const names = Array.from({ length: 5_000 }, (_, order) => `order ${order}`);
    const seen = () => [driver.view().claims?.count, driver.view().claims?.claim("key", "order 0")];
    for (const type of ["not-applied", "applied"]) {
      const gate = Promise.withResolvers<void>();
      store.commit = async (...args) => {
        await gate.promise;
        return type === "applied" ? commit(...args) : { notApplied: "the disk is full" };
      };
      const asked = names.map((name) => ({
        type: "claim" as const,
        blocks: [{ key: "key", count: 1 }],
        name,
      }));
      const submitted = driver.submit({
        type: "claim-blocks",
        epoch: leaderEpoch,
        now: 1_000,
        requests: asked,
      });
      await turns();
      expect(seen()).toEqual([0, undefined]);
      gate.resolve();
      expect((await submitted).type).toBe(type);
    }
    expect(seen()).toEqual([5_000, { first: 0n, count: 1, atMs: 1_000 }]);
  });

  test("a command without changes needs no commit if no other process can lead", async () => {
    const driver = memoryDriver();
    const { leaderEpoch } = await subscribed(driver);
    const { commits } = driver;
    const { highWater } = driver.view();
    expect(
      await driver.submit({ type: "advance", epoch: leaderEpoch, now: 1_000, atLeast: 1 }),
    ).toEqual(applied({ type: "advanced", highWater }));
    expect(driver.commits).toBe(commits);
  });

  test("if others can lead, the store is still asked: the state in memory may be outdated", async () => {
    const row = new SharedRow();
    const { driver, leaderEpoch } = await sharing(row);
    await row.process().open(row.nextEpoch());
    expect(
      await driver.submit({ type: "advance", epoch: leaderEpoch, now: 1_000, atLeast: 1 }),
    ).toEqual({
      type: "fenced",
    });
  });
});

describe("a commit that rejects", () => {
  for (const stored of [false, true]) {
    test(`is unknown to its callers, and what the store holds then is what is served: ${stored ? "it was stored" : "it was not"}`, async () => {
      const row = new SharedRow();
      const { driver, store, leaderEpoch } = await sharing(row);
      store.faults.push(() => (stored ? "stored" : new Error("the connection broke")));
      const lost = await Promise.all([
        driver.submit(ONE),
        driver.submit({ type: "advance", epoch: leaderEpoch, now: 1_000, atLeast: 90_000 }),
      ]);
      const detail = stored ? "the answer was lost" : "the connection broke";
      for (const submitted of lost) {
        expect(submitted).toEqual({ type: "unknown", reason: "unavailable", detail });
      }
      expect(driver.view().highWater, "what was shown stays shown, and no more than that").toBe(
        1_100,
      );
      expect(starts([await driver.submit(ONE)])).toEqual([stored ? 1n : 0n]);
      expect(driver.view().highWater === 90_000).toBe(stored);
      expect(store.calls.slice(-2)).toEqual([`open ${leaderEpoch}`, "commit 1"]);
    });
  }

  test("settles its own batch as unknown, and commands that were not sent yet as not applied", async () => {
    const row = new SharedRow();
    const { driver, store } = await sharing(row);
    const groups = Array.from({ length: 8_192 }, (_, group) => [{ key: `key ${group}`, count: 1 }]);
    store.faults.push(() => new Error("the connection broke"));
    const submitted = await Promise.all([
      driver.submit({ type: "sequence", groups }),
      driver.submit(ONE),
      driver.submit(ONE),
    ]);
    const detail = "the connection broke";
    expect(submitted).toEqual([
      { type: "unknown", reason: "unavailable", detail },
      { type: "not-applied", reason: "unavailable", detail },
      { type: "not-applied", reason: "unavailable", detail },
    ]);
    expect(row.commits).toHaveLength(1);
  });

  test("does not affect commands submitted concurrently", async () => {
    const driver = memoryDriver();
    await subscribed(driver);
    const gate = Promise.withResolvers<MemoryCommit>();
    driver.script(gate.promise as Promise<"lost">);
    const first = driver.submit(ONE);
    await turns();
    const second = driver.submit(ONE);
    gate.resolve("lost");
    expect(await first).toMatchObject({ type: "unknown" });
    expect(starts([await second])).toEqual([1n]);
  });
});

describe("a store that cannot be opened", () => {
  test("for a temporary reason: nothing is applied, and the next command opens it again", async () => {
    const row = new SharedRow();
    const { driver, store, leaderEpoch } = await sharing(row);
    store.faults.push(() => new Error("the connection broke"));
    await driver.submit(ONE);
    store.openFaults.push(() => new Error("no route"));
    expect(await Promise.all([driver.submit(ONE), driver.submit(ONE)])).toEqual(
      Array(2).fill({ type: "not-applied", reason: "unavailable", detail: "no route" }),
    );
    expect(starts([await driver.submit(ONE)])).toEqual([0n]);
    expect(store.calls.slice(-3)).toEqual([
      `open ${leaderEpoch}`,
      `open ${leaderEpoch}`,
      "commit 1",
    ]);
  });

  test("because a newer epoch has begun: fenced", async () => {
    const row = new SharedRow();
    const store = row.process();
    const driver = storeDriver(store);
    await firstOf(driver);
    await row.process().open(row.nextEpoch());
    expect(await driver.submit(ONE)).toEqual({ type: "fenced" });
  });
});

describe("a fenced commit", () => {
  test("is reported as fenced, publishes nothing, and the state is read again", async () => {
    const driver = memoryDriver();
    const { leaderEpoch } = await subscribed(driver);
    driver.script("fenced");
    expect(
      await Promise.all([
        driver.submit(ONE),
        driver.submit({ type: "advance", epoch: leaderEpoch, now: 1_000, atLeast: 90_000 }),
      ]),
    ).toEqual([{ type: "fenced" }, { type: "fenced" }]);
    expect(starts([await driver.submit(ONE)])).toEqual([0n]);
    expect(driver.view().highWater).toBeLessThan(90_000);
  });

  test("fences the commands that wait behind it as well", async () => {
    const row = new SharedRow();
    const { driver, store } = await sharing(row);
    const groups = Array.from({ length: 8_192 }, (_, group) => [{ key: `key ${group}`, count: 1 }]);
    store.faults.push(() => "fenced");
    expect(
      await Promise.all([driver.submit({ type: "sequence", groups }), driver.submit(ONE)]),
    ).toEqual([{ type: "fenced" }, { type: "fenced" }]);
  });

  test("names the epoch of a command whose own was wrong", async () => {
    const driver = memoryDriver();
    const { leaderEpoch } = await subscribed(driver);
    const stale = {
      type: "advance",
      epoch: epoch(leaderEpoch + 5n),
      now: 1_000,
      atLeast: 1,
    } as const;
    expect(await driver.submit(stale)).toEqual({ type: "fenced", by: leaderEpoch });
  });
});

describe("a failure that is final", () => {
  test.each(["TSO_STORAGE", "TSO_WRONG_FORMAT", "TSO_LOCKED"] as const)(
    "%s of a commit ends the leadership with it",
    async (code) => {
      const driver = memoryDriver();
      const { leaderEpoch, events } = await subscribed(driver);
      const failure = new OracleError(code, "the disk failed");
      const ended = events.next();
      driver.script(failure);
      expect(await driver.submit(ONE)).toEqual({
        type: "unknown",
        reason: "storage",
        detail: failure.message,
      });
      await expect(ended).rejects.toBe(failure);
      for (let attempt = 0; attempt < 2; attempt++) {
        expect(await driver.submit(ONE)).toEqual({
          type: "not-applied",
          reason: "unavailable",
          detail: failure.message,
        });
        expect(await driver.confirm(leaderEpoch)).toBe(false);
        await expect(
          driver.leadership()[Symbol.asyncIterator]().next(),
          "and every later subscriber hears of it",
        ).rejects.toBe(failure);
      }
      await driver.close();
    },
  );

  test("of an open does too, and the waiting commands are not applied", async () => {
    const row = new SharedRow();
    const store = row.process();
    const driver = storeDriver(store);
    const events = driver.leadership()[Symbol.asyncIterator]();
    await events.next();
    const ended = events.next();
    const failure = new OracleError("TSO_WRONG_FORMAT", "a table of a later release");
    store.openFaults.push(() => failure);
    expect(await driver.submit(ONE)).toEqual({
      type: "not-applied",
      reason: "unavailable",
      detail: failure.message,
    });
    await expect(ended).rejects.toBe(failure);
    expect(store.calls).toHaveLength(1);
  });

  test("without a subscriber is reported to the next one, and is not an unhandled rejection", async () => {
    const row = new SharedRow();
    const { driver, store, events } = await sharing(row);
    const failure = new OracleError("TSO_STORAGE", "the disk failed");
    store.faults.push(() => failure);
    const submitted = driver.submit(ONE);
    await events.return?.();
    await submitted;
    await turns();
    await expect(driver.leadership()[Symbol.asyncIterator]().next()).rejects.toBe(failure);
  });

  test("an unexpected error ends it too, and every caller gets an answer", async () => {
    const driver = memoryDriver();
    const { events } = await subscribed(driver);
    const ended = events.next();
    const nonsense = { type: "nonsense" } as unknown as OracleCommand;
    const settled = await Promise.all([
      driver.submit(ONE),
      driver.submit(nonsense),
      driver.submit(ONE),
    ]);
    expect(settled.map(({ type }) => type)).toEqual(["unknown", "unknown", "unknown"]);
    await expect(ended).rejects.toBeInstanceOf(InvariantViolation);
    expect(await driver.submit(ONE)).toMatchObject({ type: "not-applied", reason: "unavailable" });
  });

  test("commands that wait behind it are not applied", async () => {
    const driver = memoryDriver();
    await subscribed(driver);
    const gate = Promise.withResolvers<MemoryCommit>();
    driver.script(gate.promise as Promise<Error>);
    const first = driver.submit(ONE);
    await turns();
    const second = driver.submit(ONE);
    gate.resolve(new OracleError("TSO_STORAGE", "the disk failed"));
    expect(await first).toMatchObject({ type: "unknown", reason: "storage" });
    expect(await second).toMatchObject({
      type: "not-applied",
      reason: "unavailable",
      detail: "TSO_STORAGE: the disk failed",
    });
    expect(driver.commits).toBe(1);
  });
});

describe("the queue", () => {
  test("is bounded, and reports when it is full", async () => {
    const driver = memoryDriver({ queueMax: 3 });
    await subscribed(driver);
    const gate = Promise.withResolvers<MemoryCommit>();
    driver.script(gate.promise as Promise<"committed">);
    const first = driver.submit(ONE);
    await turns();
    const waiting = [1, 2, 3].map(() => driver.submit(ONE));
    expect(await driver.submit(ONE)).toEqual({
      type: "not-applied",
      reason: "overloaded",
      detail: "3 commands wait (limit 3)",
    });
    gate.resolve("committed");
    expect(starts(await Promise.all([first, ...waiting]))).toEqual([0n, 1n, 2n, 3n]);
    expect(starts([await driver.submit(ONE)])).toEqual([4n]);
  });

  test("is 16384 long by default", async () => {
    const driver = memoryDriver();
    await subscribed(driver);
    const submitted = await Promise.all(Array.from({ length: 16_385 }, () => driver.submit(ONE)));
    expect(submitted.filter(({ type }) => type === "applied")).toHaveLength(16_384);
    expect(submitted.at(-1)).toMatchObject({ type: "not-applied", reason: "overloaded" });
  });

  test("accepts the one shared request for proof even when it is full", async () => {
    const row = new SharedRow();
    const store = row.process();
    const driver = storeDriver(store, { queueMax: 1 });
    const { leaderEpoch } = await subscribed(driver);
    const gate = Promise.withResolvers<undefined>();
    store.faults.push(() => gate.promise);
    const inFlight = driver.submit(ONE);
    await turns();
    const waiting = driver.submit(ONE);
    const confirmed = Array.from({ length: 100 }, () => driver.confirm(leaderEpoch));
    gate.resolve(undefined);
    expect(new Set(await Promise.all(confirmed))).toEqual(new Set([true]));
    expect(starts(await Promise.all([inFlight, waiting]))).toEqual([0n, 1n]);
    expect(store.calls.slice(-2)).toEqual(["commit 1", "commit 1"]);
  });
});

describe("confirm", () => {
  test("proves leadership on a shared store with a commit that began after the call", async () => {
    const row = new SharedRow();
    const { driver, store, leaderEpoch } = await sharing(row);
    const gate = Promise.withResolvers<undefined>();
    store.faults.push(() => gate.promise);
    const submitted = driver.submit(ONE);
    await turns();
    expect(store.calls.at(-1)).toBe("commit 1");
    const confirmed = Promise.all([driver.confirm(leaderEpoch), driver.confirm(leaderEpoch)]);
    await turns();
    expect(store.calls.at(-1), "not with the commit in flight").toBe("commit 1");
    gate.resolve(undefined);
    expect(await confirmed).toEqual([true, true]);
    expect(store.calls.at(-1), "one for all that asked").toBe("commit 0");
    expect((await submitted).type).toBe("applied");
  });

  test("shares a commit with the commands of its turn", async () => {
    const row = new SharedRow();
    const { driver, store, leaderEpoch } = await sharing(row);
    const calls = store.calls.length;
    expect(await Promise.all([driver.submit(ONE), driver.confirm(leaderEpoch)])).toMatchObject([
      { type: "applied" },
      true,
    ]);
    expect(store.calls.slice(calls)).toEqual(["commit 1"]);
  });

  test("is false once another process leads, even if this one was not told", async () => {
    const row = new SharedRow();
    const { driver, store, leaderEpoch } = await sharing(row);
    expect(await driver.confirm(leaderEpoch)).toBe(true);
    const other = row.process();
    await other.open(row.nextEpoch());
    expect(await driver.confirm(leaderEpoch)).toBe(false);
    const again = store.lead();
    await turns();
    expect(await driver.confirm(leaderEpoch)).toBe(false);
    await driver.submit(takeOver(again));
    // the stream was not read, so this driver does not know that it leads
    expect(await driver.confirm(again)).toBe(false);
  });

  test("is false if the store does not answer", async () => {
    const row = new SharedRow();
    const { driver, store, leaderEpoch } = await sharing(row);
    store.faults.push(() => new Error("the connection broke"));
    expect(await driver.confirm(leaderEpoch)).toBe(false);
    store.faults.push(() => "fenced");
    expect(await driver.confirm(leaderEpoch)).toBe(false);
    expect(await driver.confirm(leaderEpoch)).toBe(true);
  });

  test("of an earlier epoch is false, even if a later one of this process leads", async () => {
    const row = new SharedRow();
    const { driver, store, events, leaderEpoch } = await sharing(row);
    const gate = Promise.withResolvers<undefined>();
    store.faults.push(() => gate.promise);
    const submitted = driver.submit(ONE);
    await turns();
    const asked = driver.confirm(leaderEpoch); // handled only after the next epoch has begun
    const next = store.lead();
    await events.next();
    gate.resolve(undefined);
    await submitted;
    expect(await asked).toBe(false);
    expect(await driver.confirm(next)).toBe(true);
  });

  test("is true immediately, without a commit, if the store is exclusive", async () => {
    const driver = memoryDriver();
    const { leaderEpoch } = await subscribed(driver);
    const gate = Promise.withResolvers<MemoryCommit>();
    driver.script(gate.promise as Promise<"committed">);
    const submitted = driver.submit(ONE);
    await turns();
    expect(await driver.confirm(leaderEpoch)).toBe(true);
    gate.resolve("committed");
    await submitted;
  });
});

describe("a change of leadership", () => {
  test("during a commit: its callers get the store's answer", async () => {
    for (const [fate, expected] of [
      ["committed", "applied"],
      ["fenced", "fenced"],
    ] as const) {
      const driver = memoryDriver();
      const { events } = await subscribed(driver);
      const gate = Promise.withResolvers<"committed" | "fenced">();
      driver.script(gate.promise);
      const inFlight = driver.submit(ONE);
      await turns();
      const waiting = driver.submit(ONE);
      driver.follow();
      expect((await events.next()).value).toEqual({ role: "follower", leader: undefined });
      gate.resolve(fate);
      expect((await inFlight).type).toBe(expected);
      expect(await waiting, "what had not been sent is not applied").toEqual({
        type: "not-applied",
        reason: "not-leader",
      });
    }
  });

  test("to a new epoch of this process reads the store again, under the new fence", async () => {
    const row = new SharedRow();
    const { driver, store, events, leaderEpoch } = await sharing(row);
    await driver.submit(ONE);
    const rival = storeDriver(row.process());
    const rivals = await subscribed(rival);
    await rival.submit(ONE);
    const next = store.lead();
    await events.next();
    expect(await driver.submit(takeOver(next, 5_000))).toMatchObject({
      type: "applied",
      outcome: { type: "taken-over" },
    });
    expect(starts([await driver.submit(ONE)])).toEqual([2n]);
    expect(await rival.submit(ONE)).toEqual({ type: "fenced" });
    expect(rivals.leaderEpoch > leaderEpoch && next > rivals.leaderEpoch).toBe(true);
  });

  test("does not hold up a subscriber that leaves, even if the store reports nothing more", async () => {
    const store = new SharedRow().process();
    const { watched } = store;
    store.leadership = () => watched.values(); // does not react to an abort
    const driver = storeDriver(store);
    const controller = new AbortController();
    const events = driver.leadership({ signal: controller.signal })[Symbol.asyncIterator]();
    await events.next();
    const ended = events.next();
    controller.abort();
    expect(await ended).toEqual({ value: undefined, done: true });
    expect(
      (await firstOf(driver)).leaderEpoch,
      "and the next subscriber gets the leadership again",
    ).toBe(1n);
  });

  test("away from this process: nothing is applied", async () => {
    const driver = memoryDriver();
    const { events } = await subscribed(driver);
    driver.loseLeader();
    await events.next();
    expect(await driver.submit(ONE)).toEqual({ type: "not-applied", reason: "not-leader" });
  });

  test("is not known without a subscriber", async () => {
    const driver = memoryDriver();
    expect(await driver.submit(ONE)).toEqual({ type: "not-applied", reason: "not-leader" });
    const { events, leaderEpoch } = await subscribed(driver);
    await events.return?.();
    expect(await driver.confirm(leaderEpoch)).toBe(false);
    expect(await driver.submit(ONE)).toEqual({ type: "not-applied", reason: "not-leader" });
  });
});

describe("close", () => {
  test("settles earlier commands, closes the store once, and accepts no later ones", async () => {
    const row = new SharedRow();
    const { driver, store } = await sharing(row);
    const gate = Promise.withResolvers<undefined>();
    store.faults.push(() => gate.promise);
    const before = [driver.submit(ONE)];
    await turns();
    before.push(driver.submit(ONE));
    const closing = [driver.close(), driver.close()];
    expect(await driver.submit(ONE)).toEqual({ type: "not-applied", reason: "closed" });
    await turns();
    expect(store.closed, "not while a commit is in flight").toBe(0);
    gate.resolve(undefined);
    await Promise.all(closing);
    expect(starts(await Promise.all(before))).toEqual([0n, 1n]);
    expect(store.closed).toBe(1);
  });

  test("ends the leadership without an error", async () => {
    const driver = memoryDriver();
    const { events } = await subscribed(driver);
    const ended = events.next();
    await driver.close();
    expect(await ended).toEqual({ value: undefined, done: true });
  });
});

interface Subscribed {
  readonly events: AsyncIterator<ServedLeadership>;
  readonly leaderEpoch: Epoch;
}

/** Subscribes and takes over. */
async function subscribed(driver: ConsensusDriver): Promise<Subscribed> {
  const found = await firstOf(driver);
  expect(await driver.submit(takeOver(found.leaderEpoch))).toMatchObject({
    type: "applied",
    outcome: { type: "taken-over" },
  });
  return found;
}

async function firstOf(driver: ConsensusDriver): Promise<Subscribed> {
  const events = driver.leadership()[Symbol.asyncIterator]();
  const { value } = await events.next();
  if (value?.role !== "leader") throw new Error("the driver must lead immediately");
  return { events, leaderEpoch: value.epoch };
}

async function sharing(
  row: SharedRow,
): Promise<Subscribed & { readonly driver: ConsensusDriver; readonly store: SharedProcess }> {
  const store = row.process();
  const driver = storeDriver(store);
  return { driver, store, ...(await subscribed(driver)) };
}

function takeOver(leaderEpoch: Epoch, now = 1_000): OracleCommand {
  return {
    type: "take-over",
    epoch: leaderEpoch,
    now,
    failoverAdvanceMs: 100,
    maxClockJumpMs: 1_000_000,
    limits: LIMITS,
  };
}

function applied(outcome: Extract<Submitted, { type: "applied" }>["outcome"]): Submitted {
  return { type: "applied", outcome };
}

/** The first values that were granted for `ONE`. */
function starts(submitted: readonly Submitted[]): bigint[] {
  return submitted.flatMap((each) => {
    if (each.type !== "applied" || each.outcome.type !== "sequence") {
      throw new Error(`not granted: ${each.type}`);
    }
    return each.outcome.groups.flatMap((group) => (group.type === "granted" ? group.starts : []));
  });
}

/** Lets everything happen that needs no time to pass. */
async function turns(): Promise<void> {
  for (let turn = 0; turn < 20; turn++) await undefined;
}
