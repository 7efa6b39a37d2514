/** A server and its driver on a shared store that fails, on virtual time. */
import { describe, expect, test } from "vitest";
import type { Epoch } from "../../../src/lib/base/epoch.ts";
import type { LogFields } from "../../../src/lib/base/logger.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import type { Committed, FencedStore } from "../../../src/oracle/driver.ts";
import { storeDriverOnTimers } from "../../../src/oracle/drivers/store.ts";
import type { OracleChange } from "../../../src/oracle/rules/state.ts";
import { Serving } from "../../../src/server/requests/serving.ts";
import { nodeHealth } from "../../../src/server/rpc/readiness.ts";
import { resolveServerOptions } from "../../../src/server/shared/options.ts";
import { START_MS } from "../../support/oracle/served.ts";
import { hintOf, LEASE, ManualTimers, settle, value } from "../../support/oracle/serving.ts";
import { SharedRow } from "../../support/oracle/shared-store.ts";

const FULL = { notApplied: "database space exceeded" };
const NO_RESPONSE = "no response within 3 s";

/** What happens before the store handles a call. A result replaces that of the store. */
interface Faults {
  open?: ((onProgress: (() => void) | undefined) => Promise<void>) | undefined;
  commit?: ((changes: readonly OracleChange[]) => Promise<Committed | undefined>) | undefined;
  confirm?: (() => Promise<boolean>) | undefined;
}

async function start(faults: Faults = {}, { exclusive = false } = {}) {
  const row = new SharedRow();
  const process = row.process();
  const timers = new ManualTimers();
  const calls = { commits: 0 };
  const store: FencedStore = {
    exclusive,
    open: async (epoch, onProgress) => {
      await faults.open?.(onProgress);
      return process.open(epoch);
    },
    commit: async (changes, epoch) => {
      calls.commits += 1;
      return (await faults.commit?.(changes)) ?? process.commit(changes, epoch);
    },
    confirm: async () => faults.confirm?.(),
    leadership: (options) => process.leadership(options),
    close: () => process.close(),
  };
  const driver = storeDriverOnTimers(store, timers);
  const events: unknown[] = [];
  const note = ({ event, error }: LogFields): void => {
    if (String(event).startsWith("store-")) events.push(error ?? event);
  };
  const logger = { debug: note, info: note, warn: note, error: note };
  const options = resolveServerOptions({ driver, logger, clock: () => START_MS + timers.now() });
  const serving = new Serving(options, timers);
  const running = serving.run();
  await settle();
  return {
    process,
    timers,
    driver,
    serving,
    running,
    faults,
    calls,
    /** The logged errors of the store, and its recoveries. */
    events,
    next: (key = "a") => serving.getBlocks([{ key, count: 1 }]),
    later: (ms: number) => timers.wait(ms, new AbortController().signal),
  };
}

const has = (changes: readonly OracleChange[], key: string): boolean =>
  changes.some((change) => change.type === "sequence" && change.key === key);

describe("a store that names this server as the leader", () => {
  test("is unavailable after 3 s of failures, and the sequence continues once it works", async () => {
    const { serving, faults, timers, next, events, calls } = await start();
    expect(value(await next()).starts).toEqual([0n]);
    faults.commit = async () => FULL;
    await next();
    await timers.pass(2_750);
    expect(nodeHealth(serving)).toEqual({ isReady: true, isServing: true });
    await timers.pass(500);
    expect(nodeHealth(serving)).toEqual({ isReady: false, isServing: false });
    for (const answer of [await next(), await serving.getTs(1), await serving.readView()]) {
      expect(answer).toMatchObject({
        failure: {
          code: Status.FAILED_PRECONDITION,
          details: `not leader: the store is unavailable: ${FULL.notApplied}`,
        },
      });
      expect(hintOf(answer)).not.toBe("absent");
    }

    calls.commits = 0;
    await timers.pass(10_000);
    expect(calls.commits).toBe(10);
    faults.commit = () => Promise.reject(new Error("no route"));
    await timers.pass(1_000);
    expect(serving.state).toMatchObject({ role: "unknown", hint: { epoch: 1n } });
    faults.commit = undefined;
    await timers.pass(1_000);
    expect(value(await next()).starts).toEqual([1n]);
    expect(events).toEqual([FULL.notApplied, "no route", "store-available"]);
  });

  test("stays unavailable while it accepts every commit except those of a sequence", async () => {
    const { serving, faults, timers, next, events } = await start();
    await next("a");
    await next("b");
    faults.commit = async (changes) => (has(changes, "b") ? FULL : undefined);
    await next("b");
    value(await serving.getTs(1));
    await timers.pass(20_000);
    expect(events).toEqual([FULL.notApplied]);
  });

  test("is unavailable if it can write the high water, but no lease or sequence", async () => {
    const { serving, faults, timers, next, events } = await start();
    await next();
    faults.commit = async (changes) =>
      changes.some(({ type }) => type === "lease" || type === "sequence") ? FULL : undefined;
    await serving.acquireLease(LEASE);
    await timers.pass(10_000);
    expect(events).toEqual([FULL.notApplied]);
  });

  test("stays unavailable if its election recovers while a write still fails", async () => {
    const { process, faults, timers, next, events } = await start();
    await next();
    const answered = Promise.withResolvers<Committed>();
    faults.commit = () => answered.promise;
    void next();
    await timers.pass(1_000);
    process.watched.set({ role: "unknown", reason: "store-unavailable", detail: "silent" });
    await timers.pass(5_000);
    faults.commit = async (changes) => (has(changes, "a") ? FULL : undefined);
    answered.resolve(FULL);
    await settle();
    process.lead(1n as Epoch);
    await timers.pass(10_000);
    expect(events).toEqual(["silent", FULL.notApplied]);
    faults.commit = undefined;
    await timers.pass(1_000);
    expect(value(await next()).starts).toEqual([1n]);
  });

  test("stays available if it refuses only one request, however often", async () => {
    const { faults, timers, next, events } = await start();
    await next("a");
    faults.commit = async (changes) => (has(changes, "new") ? FULL : undefined);
    for (let times = 0; times < 40; times++) await Promise.all([next("new"), timers.pass(250)]);
    expect(events).toEqual([]);
  });

  test("is unavailable while a commit hangs, whose caller still learns the outcome", async () => {
    const { serving, faults, timers, next } = await start();
    const answered = Promise.withResolvers<undefined>();
    faults.commit = () => answered.promise;
    const waiting = next();
    await settle();
    await timers.pass(3_000);
    expect(serving.storeError).toBe(NO_RESPONSE);
    answered.resolve(undefined);
    expect(value(await waiting).starts).toEqual([0n]);
    await timers.pass(1_000);
    expect(value(await next()).starts).toEqual([1n]);
  });

  test("stays unavailable while every commit succeeds too late", async () => {
    const { faults, timers, later, events } = await start();
    faults.commit = () => later(4_000).then(() => undefined);
    await timers.pass(30_000);
    expect(events).toEqual([NO_RESPONSE]);
  });

  test.each([
    [() => Promise.reject(new Error("no quorum")), "no quorum"],
    [() => Promise.resolve(false), "the store does not confirm that this server leads"],
  ])("is unavailable while only its confirmations fail (%#)", async (confirm, error) => {
    const { serving, faults, timers, events } = await start();
    faults.confirm = confirm;
    await serving.getTs(1);
    await timers.pass(10_000);
    expect(events).toEqual([error]);
  });

  test("is not unavailable because it has fenced this server", async () => {
    const { serving, faults, timers, events, calls } = await start();
    faults.commit = async () => "fenced";
    faults.confirm = async () => false;
    await serving.getTs(1);
    await timers.pass(10_000);
    expect([serving.state.type, events]).toEqual(["not-serving", []]);
    calls.commits = 0;
    await timers.pass(10_000);
    expect(calls.commits, "the probes have ended").toBe(0);
  });

  test("needs more probes after a relapse", async () => {
    const { serving, faults, timers, next } = await start();
    for (const probes of [1, 2, 4, 4]) {
      faults.commit = async () => FULL;
      await next();
      await timers.pass(3_000);
      faults.commit = undefined;
      await timers.pass(probes * 1_000 - 250);
      expect(serving.storeError).toBe(FULL.notApplied);
      await timers.pass(250);
      expect(serving.state.type).toBe("serving");
    }
  });

  test("is not blamed for a pause of this process", async () => {
    const { faults, timers, next, events } = await start();
    const timedOut = Promise.withResolvers<void>();
    faults.commit = () => timedOut.promise.then(() => Promise.reject(new Error("timed out")));
    const waiting = next();
    await settle();
    timers.freeze(60_000);
    await timers.pass(250);
    faults.commit = undefined;
    timedOut.resolve();
    await waiting;
    await timers.pass(5_000);
    expect(events).toEqual([]);
  });

  test("is never probed or reported if it is exclusive", async () => {
    const { serving, faults, timers, next } = await start({}, { exclusive: true });
    faults.commit = async () => FULL;
    await next();
    await timers.pass(10_000);
    expect(serving.state.type).toBe("serving");
  });

  test("refuses only the last command of a commit that is too large, and is not probed", async () => {
    const { driver, faults, timers, calls } = await start();
    await timers.pass(500); // extends the window
    faults.commit = async () => ({ notApplied: "too long", isTooLarge: true });
    calls.commits = 0;
    const submit = () => driver.submit({ type: "sequence", groups: [[{ key: "a", count: 1 }]] });
    expect(await Promise.all([submit(), submit()])).toEqual([
      { type: "not-applied", reason: "unavailable", detail: "too long" },
      { type: "not-applied", reason: "too-large", detail: "too long" },
    ]);
    await timers.pass(1_000);
    expect(calls.commits).toBe(1);
  });
});

describe("opening the store", () => {
  test("is reported if it keeps failing", async () => {
    const { serving, faults, timers } = await start({
      open: () => Promise.reject(new Error("permission denied")),
    });
    await timers.pass(3_500);
    expect(serving.storeError).toBe("permission denied");
    faults.open = undefined;
    await timers.pass(1_000);
    expect(serving.state.type).toBe("serving");
  });

  test("may take long in a store that does not report its progress", async () => {
    const opened = Promise.withResolvers<void>();
    const { serving, timers, events } = await start({ open: () => opened.promise });
    await timers.pass(10_000);
    opened.resolve();
    await settle();
    expect([serving.state.type, events]).toEqual(["serving", []]);
  });

  test("may take long after a lost answer, but only while it progresses", async () => {
    const { process, faults, timers, next, later, events } = await start();
    faults.open = async (onProgress) => {
      for (let pages = 0; pages < 5; pages++) await later(2_000).then(onProgress);
      await later(4_000);
    };
    process.faults.push(() => "stored");
    await next();
    await timers.pass(12_000);
    expect(events).toEqual([]);
    await timers.pass(6_000);
    expect(events).toEqual(["the answer was lost", "store-available"]);
    expect(value(await next()).starts).toEqual([1n]);
  });
});

test("a store's own report reaches callers, and replaces that of the driver", async () => {
  const { serving, process, faults, timers, next, calls, running } = await start();
  faults.commit = async () => FULL;
  await timers.pass(6_000);
  process.watched.set({ role: "unknown", reason: "store-unavailable", detail: "unreachable" });
  await settle();
  calls.commits = 0;
  await timers.pass(5_000);
  expect(await next()).toMatchObject({
    failure: { details: expect.stringMatching(/unreachable$/) },
  });
  process.watched.set({ role: "follower", leader: { epoch: 9n as Epoch, endpoint: "b:1" } });
  await settle();
  expect([nodeHealth(serving).isReady, calls.commits]).toEqual([true, 0]);
  process.lead();
  await settle();
  serving.stop();
  await running;
  expect(timers.count).toBe(0);
});
