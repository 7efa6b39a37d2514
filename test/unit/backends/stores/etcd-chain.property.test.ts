/**
 * Three servers share an etcd that loses responses, applies requests late and refuses some, in
 * virtual time. Whatever happens, no number is granted twice and none is skipped.
 */

import * as fc from "fast-check";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { createState } from "../../../../src/backends/stores/etcd/creating.ts";
import { fenceCodec, Keys } from "../../../../src/backends/stores/etcd/keys.ts";
import { EtcdMembers } from "../../../../src/backends/stores/etcd/members.ts";
import { StoreOnEtcd } from "../../../../src/backends/stores/etcd/store.ts";
import type { Version } from "../../../../src/backends/stores/etcd/versions.ts";
import type { Epoch } from "../../../../src/lib/base/epoch.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import type { ConsensusDriver } from "../../../../src/oracle/driver.ts";
import { storeDriver } from "../../../../src/oracle/drivers/store.ts";
import type { ClaimRequest } from "../../../../src/oracle/rules/claims/commands.ts";
import type { OracleCommand, OracleOutcome } from "../../../../src/oracle/rules/command.ts";
import { DEFAULT_LIMITS } from "../../../../src/oracle/rules/limits.ts";
import { checkSequence, type SequenceRequest } from "../../../../src/testing/checkers/sequences.ts";
import { FakeEtcd, type FaultRates, type Restore } from "../../../support/etcd/fake-etcd.ts";
import { property } from "../../../support/property.ts";

const KEYS = new Keys("/o/");
/** The duration of a case in virtual time, in ms. */
const RUN_MS = 30_000;
const NOW = 1_700_000_000_000;
const FAULT_RATES: FaultRates = { lost: 0.15, late: 0.08, gone: 0.02, refused: 0.06, full: 0.03 };
/** How long a server's streams stall, in ms. This is long enough for its lease to expire. */
const DEAF_MS = 2_500;

beforeEach(() => {
  vi.useFakeTimers();
});
afterEach(() => {
  vi.useRealTimers();
});

interface Case {
  readonly seed: number;
  readonly version: Version;
  readonly faultRates: FaultRates;
}

interface Run {
  readonly etcd: FakeEtcd;
  readonly requests: SequenceRequest[];
  readonly outcomes: Map<string, number>;
  /** The answers that contradicted the contents of etcd, or an earlier answer. */
  readonly wrongAnswers: string[];
  /** The drivers that report themselves as leaders. */
  readonly leaders: Set<ConsensusDriver>;
  /** The errors with which servers have stopped. */
  readonly failures: unknown[];
  readonly stopping: AbortSignal;
}

const now = (): bigint => BigInt(Math.round(performance.now() * 1e6));

async function serve(run: Run, driver: ConsensusDriver): Promise<void> {
  for await (const event of driver.leadership({ signal: run.stopping })) {
    run.leaders.delete(driver);
    if (event.role !== "leader") continue;
    run.leaders.add(driver);
    const { epoch } = event;
    const taken = await driver.submit({
      type: "take-over",
      epoch,
      now: NOW,
      failoverAdvanceMs: 100,
      maxClockJumpMs: 1e15,
      limits: DEFAULT_LIMITS,
    });
    note(run, `take-over ${taken.type}`);
    const settings = { maxClaims: 1_000_000, retentionMs: 0, maxSessions: 100 };
    await driver.submit({ type: "claim-settings", epoch, now: NOW, settings });
  }
}

/** Waits for a caller's next turn. A follower refuses every call, so it is called less often. */
function pause(run: Run, driver: ConsensusDriver, random: () => number): Promise<void> {
  const longestMs = run.leaders.has(driver) ? 50 : 1_000;
  return new Promise((resolve) => setTimeout(resolve, 1 + random() * longestMs));
}

/** Returns the next number of a sequence as etcd stores it. */
function readCounter({ etcd }: Run, name: string): bigint {
  const key = KEYS.sequence(name);
  const value = etcd.value(key.toString());
  const item = value && KEYS.itemIn({ key, value });
  return item?.type === "sequence" ? item.next : 0n;
}

/** Only this caller uses `ownKey`, so the unknown outcomes of others cannot explain a gap in it. */
async function call(
  run: Run,
  driver: ConsensusDriver,
  random: () => number,
  ownKey: string,
): Promise<void> {
  /** The most numbers of `ownKey` that may have been used. */
  let used = 0n;
  while (!run.stopping.aborted) {
    await pause(run, driver, random);
    const count = 1 + Math.floor(random() * 5);
    const blocks = ["a", ownKey].map((key) => ({ key, count }));
    const invokedAt = now();
    const submitted = await driver.submit({ type: "sequence", groups: [blocks] });
    note(run, submitted.type);
    if (submitted.type === "applied" || submitted.type === "unknown") used += BigInt(count);
    if (readCounter(run, ownKey) > used) run.wrongAnswers.push(`${ownKey} stored a refused call`);
    if (submitted.type === "unknown") run.requests.push({ blocks, invokedAt });
    if (submitted.type !== "applied" || submitted.outcome.type !== "sequence") continue;
    const [group] = submitted.outcome.groups;
    if (group?.type === "granted") {
      run.requests.push({
        blocks,
        invokedAt,
        answer: { starts: group.starts, respondedAt: now() },
      });
    }
  }
}

/**
 * Retries a request with a claim, or in a session, until it is answered. Whichever server receives
 * it, its numbers are granted once.
 */
async function claim(
  run: Run,
  drivers: readonly ConsensusDriver[],
  random: () => number,
  caller: number,
): Promise<void> {
  const submit = async (command: OracleCommand): Promise<OracleOutcome | undefined> => {
    await new Promise((resolve) => setTimeout(resolve, 1 + random() * 100));
    const submitted = await drivers[Math.floor(random() * drivers.length)]?.submit(command);
    return submitted?.type === "applied" ? submitted.outcome : undefined;
  };
  let session: number | undefined;
  while (session === undefined && !run.stopping.aborted) {
    const fence = run.etcd.value("/o/fence");
    const epoch = (fence === undefined ? 0n : fenceCodec.decode(fence).reign) as Epoch;
    const opened = await submit({ type: "session-open", epoch, now: NOW });
    if (opened?.type === "session-opened") session = opened.id;
  }
  for (let serial = 1; !run.stopping.aborted; serial++) {
    const blocks = [{ key: "a", count: 1 + Math.floor(random() * 3) }];
    const request: ClaimRequest =
      serial % 2 === 0 || session === undefined
        ? { type: "claim", blocks, name: `${caller}/${serial}` }
        : { type: "session", blocks, id: session, serial, done: serial - 1 };
    const invokedAt = now();
    let starts: readonly bigint[] | undefined;
    // An answered request is sent once more, like a delayed copy.
    for (let copies = 0; copies < 2 && !run.stopping.aborted;) {
      const outcome = await submit({ type: "claim-blocks", requests: [request] });
      const answer = outcome?.type === "claimed" ? outcome.answers[0] : undefined;
      if (answer?.type !== "granted") continue;
      copies += 1;
      note(run, answer.isRepeated ? "repeated" : "claimed");
      if (starts === undefined) {
        run.requests.push({
          blocks,
          invokedAt,
          answer: { starts: answer.starts, respondedAt: now() },
        });
      } else if (answer.starts[0] !== starts[0]) {
        run.wrongAnswers.push(`request ${serial} of caller ${caller} received two blocks`);
      }
      starts = answer.starts;
    }
    if (starts === undefined) run.requests.push({ blocks, invokedAt });
  }
}

async function confirm(run: Run, driver: ConsensusDriver, random: () => number): Promise<void> {
  while (!run.stopping.aborted) {
    await pause(run, driver, random);
    const fence = run.etcd.value("/o/fence");
    if (fence === undefined) continue;
    const { reign } = fenceCodec.decode(fence);
    for (const epoch of [reign, reign - 1n] as Epoch[]) {
      const leads = await driver.confirm(epoch);
      note(run, `confirmed ${leads}`);
      if (leads && epoch < reign) run.wrongAnswers.push(`the ended epoch ${epoch} was confirmed`);
    }
  }
}

function note({ outcomes }: Run, name: string): void {
  outcomes.set(name, (outcomes.get(name) ?? 0) + 1);
}

async function simulate(
  { seed, version, faultRates }: Case,
  prepare?: (etcd: FakeEtcd) => void,
): Promise<Run> {
  const random = createPrng(seed);
  const etcd = new FakeEtcd(random, version);
  const created = createState(new EtcdMembers(etcd.members(3), undefined), new Keys("/o/"), []);
  await vi.advanceTimersByTimeAsync(1_000);
  expect(await created).toBe("created");
  const stopping = new AbortController();
  const run: Run = {
    etcd,
    requests: [],
    outcomes: new Map(),
    wrongAnswers: [],
    leaders: new Set(),
    failures: [],
    stopping: stopping.signal,
  };
  const drivers: ConsensusDriver[] = [];
  const working: Promise<void>[] = [];
  for (let server = 0; server < 3; server++) {
    let deafUntil = 0;
    const isDeaf = (): boolean => performance.now() < deafUntil;
    const deafen = (): void => {
      if (stopping.signal.aborted) return;
      deafUntil = performance.now() + DEAF_MS;
      setTimeout(deafen, DEAF_MS + random.below(3 * DEAF_MS));
    };
    setTimeout(deafen, 1_000 + random.below(3 * DEAF_MS));
    const store = new StoreOnEtcd(new EtcdMembers(etcd.members(3, isDeaf), undefined), {
      advertise: `server-${server}:1`,
      leaseSeconds: 2,
      create: false,
      logger: silentLogger,
      prefix: "/o/",
    });
    const driver = storeDriver(store);
    drivers.push(driver);
    working.push(serve(run, driver).catch((error: unknown) => void run.failures.push(error)));
    // With several callers, some arrive while a check is in flight and must wait for the next one.
    for (let asker = 0; asker < 5; asker++) working.push(confirm(run, driver, random.next));
    for (let caller = 0; caller < 4; caller++) {
      working.push(call(run, driver, random.next, `${server}-${caller}`));
    }
    working.push(claim(run, drivers, random.next, server));
    if (server > 0) setTimeout(() => void store.resign(), RUN_MS * 0.4 * server);
  }
  etcd.faultRates = faultRates;
  prepare?.(etcd);
  await vi.advanceTimersByTimeAsync(RUN_MS);
  etcd.faultRates = undefined;
  stopping.abort();
  let isOver = false;
  void Promise.all([...working, ...drivers.map((driver) => driver.close())]).then(() => {
    isOver = true;
  });
  for (let waited = 0; !isOver && waited < 80; waited++) await vi.advanceTimersByTimeAsync(1_000);
  expect(isOver, "everything ends").toBe(true);
  return run;
}

function checkAnswers({ requests, wrongAnswers }: Run): void {
  expect(wrongAnswers).toEqual([]);
  expect(checkSequence({ requests }).violations).toEqual([]);
}

const anySeed = fc.noShrink(fc.noBias(fc.nat()));

const RUNS = 10;
const VERSIONS: readonly (readonly [string, Version, FaultRates])[] = [
  ["reads confirm the leader", [3, 6, 9], FAULT_RATES],
  ["reads can be stale, and writes confirm the leader", [3, 4, 23], { ...FAULT_RATES, stale: 0.2 }],
];

for (const [condition, version, faultRates] of VERSIONS) {
  let granted = 0;
  let repeated = 0;
  const missedFaults = new Set(Object.keys(faultRates));
  property(
    `no number is granted twice or skipped if ${condition}`,
    fc.property(anySeed, async (seed) => {
      const run = await simulate({ seed, version, faultRates });
      expect(run.failures).toEqual([]);
      checkAnswers(run);
      granted += run.requests.filter(({ answer }) => answer !== undefined).length;
      repeated += run.outcomes.get("repeated") ?? 0;
      for (const [fault, count] of Object.entries(run.etcd.faultCounts)) {
        if (count > 0) missedFaults.delete(fault);
      }
    }),
    {
      runs: RUNS,
      quickRuns: 2,
      timeoutMs: 300_000,
      afterRuns: (numRuns) => {
        // The grants of one case vary from none to hundreds.
        if (numRuns < RUNS) return;
        expect(granted).toBeGreaterThan(100);
        expect(repeated).toBeGreaterThan(5);
        expect([...missedFaults], "faults that never happened").toEqual([]);
      },
    },
  );
}

type Rollback = (etcd: FakeEtcd, restore: (how: Restore) => void) => void;

const ROLLBACKS: Readonly<Record<string, Rollback>> = {
  "a restore": (_, restore) => restore({}),
  "a restore with a higher revision": (_, restore) => restore({ isBumped: true }),
  "a restore into a new cluster": (_, restore) => restore({ isBumped: true, isNewCluster: true }),
  "the deletion of all keys": (etcd) => etcd.remove("/o/"),
};

for (const [name, rollBack] of Object.entries(ROLLBACKS)) {
  property(
    `after ${name}, every server stops and no number is granted twice`,
    fc.property(anySeed, async (seed) => {
      const faultRates = { ...FAULT_RATES, stale: 0.2 };
      const run = await simulate({ seed, version: [3, 4, 23], faultRates }, (etcd) => {
        // storage.md, "PostgreSQL and etcd": a server blocks if the head lacks a commit that it has
        // seen. "Assumptions" leaves other rollbacks to the operator, so this one comes late.
        const copyAtMs = 1_000 + createPrng(seed).below(5_000);
        setTimeout(() => {
          const restore = etcd.copy();
          setTimeout(() => rollBack(etcd, restore), 12_000);
        }, copyAtMs);
      });
      checkAnswers(run);
      expect(run.failures).toMatchObject(Array(3).fill({ code: "TSO_STORAGE" }));
      expect(run.etcd.holder("/o/").type).toBe("rollback");
    }),
    { runs: 1 },
  );
}

test("if only answers are lost, no outcome stays unknown", { timeout: 120_000 }, async () => {
  const faultRates = { lost: 0.3, late: 0, gone: 0, refused: 0, full: 0 };
  const run = await simulate({ seed: 7, version: [3, 6, 9], faultRates });
  expect(run.etcd.faultCounts.lost).toBeGreaterThan(100);
  expect(run.outcomes.get("unknown")).toBeUndefined();
  expect(run.outcomes.get("applied")).toBeGreaterThan(100);
  checkAnswers(run);
});
