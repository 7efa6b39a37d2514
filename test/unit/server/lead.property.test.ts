/** How far timestamps and tokens get ahead of the clock, through restarts, bursts and restores. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { Watched } from "../../../src/lib/base/watched.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { HOUR_MS } from "../../../src/lib/platform/format.ts";
import type { ServedLeadership } from "../../../src/oracle/driver.ts";
import { storeDriver } from "../../../src/oracle/drivers/store.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { raiseBackup } from "../../../src/recovery/raise-backup.ts";
import { grantedSince } from "../../support/granted-since.ts";
import { START_MS } from "../../support/oracle/served.ts";
import {
  firstOf,
  type ServingWorld,
  type ServingWorldOptions,
  settle,
  startServing,
  value,
} from "../../support/oracle/serving.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";

const SMALL = {
  leaseTtlFloorMs: 1,
  leaseTtlCeilingMs: 120,
  windowAheadMs: 80,
  failoverAdvanceMs: 40,
};
const DEFAULTS = { windowAheadMs: 3_000, failoverAdvanceMs: 1_000 };

/** A series of servers on one store. Time passes only in `pass`, and while a call is delayed. */
class Servers {
  tables = new OracleTables();
  commits = 0;
  #world: ServingWorld | undefined;
  #startedAt = START_MS;
  #names = 0;

  get world(): ServingWorld {
    return this.#world ?? expect.fail();
  }

  /** The true time. */
  get now(): number {
    return this.#startedAt + (this.#world?.serving.timers.now() ?? 0);
  }

  get leadMs(): number {
    return this.tables.highWater - this.now;
  }

  async start(options: ServingWorldOptions, { errorMs = 0, afterMs = 0 } = {}): Promise<void> {
    this.#startedAt = this.now + afterMs;
    this.#world?.serving.stop();
    this.#world = undefined;
    await settle();
    const { tables } = this;
    const leadership = new Watched<ServedLeadership>({
      role: "leader",
      epoch: epoch(tables.fence + 1n),
    });
    const driver = storeDriver({
      exclusive: true,
      open: async () => tables.capture(),
      commit: async (changes) => {
        this.commits += 1;
        for (const change of changes) tables.change(change);
        return "committed";
      },
      leadership: (options) => leadership.values(options?.signal),
      close: async () => leadership.end(),
    });
    const clock = () => Math.floor(this.now) + errorMs;
    this.#world = await startServing({ ...options, driver, clock });
  }

  acquire(ttlMs: number, name = `order ${this.#names++}`) {
    const request = { holder: encodeUtf8(name), holderEpoch: 1n, ttlMs: BigInt(ttlMs) };
    return this.world.serving.acquireLease(request);
  }

  acquireExclusive(ttlMs: number, name: string) {
    const request = { holder: encodeUtf8(name), holderEpoch: BigInt(++this.#names), waitMs: 0 };
    return this.world.serving.acquireExclusiveLease({ ...request, ttlMs: BigInt(ttlMs) });
  }

  /** Makes concurrent acquisitions, and returns their answers and how long they took. */
  async burst(count: number, ttlMs: number) {
    const beganAt = this.now;
    const answers = await this.waitFor(Array.from({ length: count }, () => this.acquire(ttlMs)));
    return { answers, tookMs: this.now - beganAt };
  }

  async waitFor<T>(calls: readonly Promise<T>[]): Promise<T[]> {
    let isDone = false;
    const answers = Promise.all(calls).finally(() => {
      isDone = true;
    });
    for (await settle(); !isDone; await settle()) await this.world.pass(5);
    return answers;
  }

  backUp() {
    const tables = new OracleTables();
    for (const change of this.tables.capture()) tables.change(change);
    return { tables, exportedAtMs: Math.floor(this.now) };
  }

  restore({ tables, exportedAtMs }: ReturnType<Servers["backUp"]>, reach = {}): void {
    this.tables = new OracleTables();
    for (const change of tables.capture()) this.tables.change(change);
    const since = grantedSince({ skip: 1, ...reach });
    raiseBackup(this.tables, new OracleTables(), since, Math.ceil(this.now), { exportedAtMs });
  }
}

const limit = fc.constantFrom(0, 0, 0, 80, 150, 150);
const errorMs = fc.constantFrom(0, 0, 0, 0, 0, 0, HOUR_MS, -HOUR_MS);
const step = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({
      type: fc.constant("burst"),
      count: fc.constantFrom(1, 30, 150),
      ttlMs: fc.constantFrom(5, 60, 120),
    }),
  },
  {
    weight: 3,
    arbitrary: fc.record({
      type: fc.constantFrom("restart", "restart", "restore"),
      afterMs: fc.constantFrom(5, 5, 50, 400),
      limit,
      errorMs,
    }),
  },
  fc.record({ type: fc.constant("pass"), ms: fc.constantFrom(10, 60, 300) }),
  fc.record({ type: fc.constant("backup") }),
  // Rivals for one name queue behind a burst, and an earlier lease is renewed meanwhile.
  {
    weight: 2,
    arbitrary: fc.record({ type: fc.constant("contention"), ttlMs: fc.constantFrom(60, 120, 120) }),
  },
);

const reached = new Reached();

property(
  "tokens and timestamps rise through restores, no lease ends early, and the lead is bounded",
  fc.property(
    fc.noBias(fc.tuple(limit, fc.array(step, { minLength: 6, maxLength: 14 }))),
    async ([firstLimitMs, steps]) => {
      const servers = new Servers();
      await servers.start({ ...SMALL, timestampLeadLimitMs: firstLimitMs });
      const reach = { leaseTtlCeiling: SMALL.leaseTtlCeilingMs, windowAhead: SMALL.windowAheadMs };
      let backup = servers.backUp();
      let limitMs: number = firstLimitMs;
      let lastToken = 0;
      let lastTimestamp = 0n;
      let hasBeenAhead = false;
      let hasRestored = false;
      let held: { id: number; untilMs: number }[] = [];
      for (const each of steps) {
        if (each.type === "burst") {
          const { now: beganAt, leadMs } = servers;
          const { answers, tookMs } = await servers.burst(each.count, each.ttlMs);
          const tokens = answers.flatMap((answer) => (answer.ok ? answer.value.lease.id : []));
          expect(new Set(tokens).size).toBe(tokens.length);
          expect(Math.min(...tokens)).toBeGreaterThan(lastToken);
          lastToken = Math.max(lastToken, ...tokens);
          held.push(...tokens.map((id) => ({ id, untilMs: beganAt + each.ttlMs })));
          expect(tookMs, "nobody waits for the clock").toBeLessThanOrEqual(1.1 * each.count + 5);
          if (limitMs === 0) expect(answers.filter(({ ok }) => !ok)).toEqual([]);
          if (limitMs > 0 && !hasBeenAhead) {
            expect(servers.leadMs).toBeLessThanOrEqual(Math.max(limitMs, leadMs));
          }
          if (tookMs > 0) reached.note("a delay");
          if (tokens.length < each.count) reached.note("a refusal");
        } else if (each.type === "contention") {
          const earlier = await servers.waitFor([servers.acquire(60)]);
          const { now: beganAt, leadMs } = servers;
          const name = `rivals ${lastTimestamp}`;
          const others = Array.from({ length: 50 }, () => servers.acquire(each.ttlMs));
          const rivals = [1, 2, 3].map(() => servers.acquireExclusive(each.ttlMs, name));
          const renewals = earlier.flatMap((answer) =>
            answer.ok ? servers.world.serving.renewLease(BigInt(answer.value.lease.id)) : [],
          );
          const answers = await servers.waitFor([...others, ...rivals, ...renewals]);
          const contended = await Promise.all(rivals);
          const holders = contended.filter((answer) => answer.ok && answer.value.granted);
          expect(holders.length, "delayed rivals do not overlap").toBeLessThanOrEqual(1);
          if (limitMs === 0) expect(answers.filter(({ ok }) => !ok)).toEqual([]);
          if (limitMs === 0 && !hasRestored) expect(holders).toHaveLength(1);
          if (limitMs > 0 && !hasBeenAhead) {
            expect(servers.leadMs).toBeLessThanOrEqual(Math.max(limitMs, leadMs));
          }
          const granted = [...earlier, ...(await Promise.all(others)), ...holders];
          const tokens = granted.flatMap((answer) => (answer.ok ? answer.value.lease.id : []));
          expect(Math.min(...tokens)).toBeGreaterThan(lastToken);
          lastToken = Math.max(lastToken, ...tokens);
          for (const answer of await Promise.all(renewals)) {
            const { id = 0, ttlMs = 0 } = answer.ok ? answer.value.lease : {};
            if (answer.ok) held.push({ id, untilMs: beganAt + ttlMs });
            if (limitMs > 0) reached.note("a renewal under a limit");
          }
          if (holders.length > 0 && servers.now > beganAt) reached.note("delayed rivals");
          if (contended.some(({ ok }) => !ok)) reached.note("a rival at the limit");
        } else if (each.type === "pass") {
          await servers.world.pass(each.ms);
        } else if (each.type === "backup") {
          backup = servers.backUp();
        } else {
          if (each.type === "restore") {
            if (servers.leadMs > 150) reached.note(hasBeenAhead ? "wrong clock" : "late restore");
            servers.restore(backup, reach);
            held = [];
            hasRestored = true;
          }
          limitMs = each.limit;
          await servers.start({ ...SMALL, timestampLeadLimitMs: limitMs }, each);
          hasBeenAhead ||= each.errorMs > 0;
          // After a wrong clock, a restore can allow only for the lead that its backup shows.
          if (each.errorMs > 0 || (hasBeenAhead && each.type === "restore")) {
            backup = servers.backUp();
          }
        }
        const timestamp = firstOf(value(await servers.world.serving.getTs(1)));
        expect(timestamp).toBeGreaterThan(lastTimestamp);
        lastTimestamp = timestamp;
        for (const { id, untilMs } of held) {
          if (servers.now < untilMs - 1) expect(servers.tables.lease(id)).toBeDefined();
        }
        const boundMs = SMALL.leaseTtlCeilingMs + SMALL.windowAheadMs;
        if (!hasBeenAhead) expect(servers.leadMs).toBeLessThanOrEqual(boundMs + 5);
      }
      servers.world.serving.stop();
    },
  ),
  {
    runs: 100,
    quickRuns: 100,
    afterRuns: reached.require(100, [
      ...["a delay", "a refusal", "late restore", "wrong clock"],
      ...["delayed rivals", "a rival at the limit", "a renewal under a limit"],
    ]),
  },
);

test("the leads of restarts do not add up", async () => {
  const servers = new Servers();
  for (let starts = 0; starts < 200; starts++) {
    await servers.start(DEFAULTS, { afterMs: 50 });
    await servers.world.pass(starts % 2 ? 0 : 500);
    value(await servers.world.serving.getTs(1));
  }
  expect(servers.leadMs).toBeLessThanOrEqual(3_000);
});

test.each([
  ["without leases", false, 60_000],
  ["with a lease that is always held", true, 600_000],
])("the lead of a fast clock at one start ends %s", async (_, isHeld, ms) => {
  const servers = new Servers();
  await servers.start(DEFAULTS, { errorMs: 60_000 });
  await servers.start(DEFAULTS);
  for (let passed = 0; passed < ms; passed += 4_000) {
    if (isHeld) value(await servers.acquire(5_000));
    await servers.world.pass(4_000);
  }
  await servers.start(DEFAULTS);
  expect(servers.leadMs).toBeLessThan(5_100);
});

test("a leader that is far ahead writes nothing while idle, and little under load", async () => {
  const servers = new Servers();
  await servers.start(DEFAULTS, { errorMs: HOUR_MS });
  await servers.start(DEFAULTS);
  const { counters } = servers.world.serving;
  await servers.world.pass(60_000);
  expect(counters.extensions).toBe(0);
  for (let batches = 0; batches < 1_000; batches++) {
    value(await servers.world.serving.getTs(262_144));
  }
  expect(counters.extensions).toBeLessThan(30);
});

test.each([
  ["a wrong clock", 3_000, 0],
  ["a wrong clock beside a lease", 3_000, 0],
  ["a restore", 20, 0],
  ["a restore", 3_000, 4_000],
])("the lead of %s does not delay %d leases after %d ms", async (cause, count, afterMs) => {
  const servers = new Servers();
  await servers.start(DEFAULTS);
  if (cause.endsWith("lease")) value(await servers.acquire(5_000));
  if (cause === "a restore") servers.restore(servers.backUp());
  else await servers.start(DEFAULTS, { errorMs: HOUR_MS });
  await servers.start(DEFAULTS, { afterMs });
  const { answers, tookMs } = await servers.burst(count, 10_000);
  expect([answers.filter(({ ok }) => ok).length, tookMs]).toEqual([count, 0]);
});

test("delayed acquisitions share their commits, and a long queue keeps moving", async () => {
  const servers = new Servers();
  await servers.start(SMALL);
  await servers.burst(200, 120);
  const { commits, now: beganAt } = servers;
  const waitsMs: number[] = [];
  for (let callers = 0; callers < 640; callers++) {
    void servers
      .acquire(120)
      .then((answer) => waitsMs.push(value(answer) && servers.now - beganAt));
  }
  for (await settle(); waitsMs.length < 640; await settle()) await servers.world.pass(1);
  expect(servers.commits - commits).toBeLessThan(64);
  expect(Math.max(...waitsMs.map((ms, at) => ms - 1.1 * at))).toBeLessThan(75);
  expect(waitsMs.at(-1)).toBeGreaterThan(640);
});

test("a delayed acquisition ends with the leadership", async () => {
  const servers = new Servers();
  await servers.start(SMALL);
  const answers = Promise.all(Array.from({ length: 200 }, () => servers.acquire(120)));
  await settle();
  servers.world.serving.stop();
  const refusal = { ok: false, failure: { code: Status.FAILED_PRECONDITION } };
  expect((await answers).at(-1)).toMatchObject(refusal);
});

test("a lead limit refuses only what would exceed it", async () => {
  const servers = new Servers();
  await servers.start(DEFAULTS);
  const short = value(await servers.acquire(5_000, "short")).lease;
  const long = value(await servers.acquire(60_000, "long")).lease;
  await servers.start({ ...DEFAULTS, timestampLeadLimitMs: 8_000 });
  const { serving } = servers.world;
  const details = expect.stringMatching(/^lease refused: end \d+ .* 8000 ms .* \d+$/);
  const refusal = (code: Status) => ({ ok: false, failure: { code, details } });
  expect(await servers.acquire(8_001)).toEqual(refusal(Status.INVALID_ARGUMENT));
  expect(await servers.acquire(8_000)).toEqual(refusal(Status.FAILED_PRECONDITION));
  expect(await serving.renewLease(BigInt(long.id))).toEqual(refusal(Status.FAILED_PRECONDITION));
  expect(value(await serving.renewLease(BigInt(short.id))).lease.id).toBe(short.id);
  expect(value(await servers.acquire(5_000, "short")).lease.id).toBe(short.id);
  value(await servers.acquire(10_000, "#consumer/shop/email"));
  value(await serving.getTs(1));
  await servers.world.pass(53_000);
  value(await servers.acquire(8_000));
  const low = servers.start({ ...DEFAULTS, timestampLeadLimitMs: 2_999 });
  await expect(low).rejects.toThrow(/^TSO_INVALID_OPTION.* 2999.* 3000/);
});
