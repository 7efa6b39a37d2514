/**
 * Three servers on an etcd that loses answers, carries requests out late and refuses some, in
 * virtual time. Whatever happens, no number is granted twice and none is left out.
 */

import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { Epoch } from "../../../src/base/epoch.ts";
import { silentLogger } from "../../../src/base/logger.ts";
import { createPrng } from "../../../src/base/prng.ts";
import { checkSequence, type SequenceRequest } from "../../../src/checkers/sequences.ts";
import type { ConsensusDriver } from "../../../src/oracle/driver.ts";
import { storeDriver } from "../../../src/oracle/drivers/store.ts";
import type { ClaimRequest } from "../../../src/oracle/rules/claims/commands.ts";
import type { OracleCommand, OracleOutcome } from "../../../src/oracle/rules/command.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { fenceCodec } from "../../../src/stores/etcd/keys.ts";
import { EtcdMembers } from "../../../src/stores/etcd/members.ts";
import { StoreOnEtcd } from "../../../src/stores/etcd/store.ts";
import type { Version } from "../../../src/stores/etcd/versions.ts";
import { FakeEtcd, type FaultRates, type Restore } from "../../support/etcd/fake-etcd.ts";
import { PROPERTY } from "../../support/property.ts";
import { isNightly } from "../../support/seeds.ts";

/** The grants of one seed vary from none to hundreds, so their minimum needs several seeds. */
const SEEDS = Number(process.env["SEEDS"] ?? (isNightly ? 8 : 4));
const FIRST = Number(process.env["SEED"] ?? 1);
/** Virtual time for each seed, ms. */
const RUN_MS = 30_000;
const NOW = 1_700_000_000_000;
const FAULT_RATES: FaultRates = { lost: 0.15, late: 0.08, gone: 0.02, refused: 0.06, full: 0.03 };
/** A server that hears nothing for so long has lost its lease, ms. */
const DEAF_MS = 2_500;

beforeEach(() => {
  vi.useFakeTimers();
});
afterEach(() => {
  vi.useRealTimers();
});

interface Run {
  readonly etcd: FakeEtcd;
  readonly requests: SequenceRequest[];
  readonly outcomes: Map<string, number>;
  /** Epochs that were confirmed although a later epoch had begun before `confirm` was called. */
  readonly wronglyConfirmed: Epoch[];
  /** Requests whose copy was answered with other numbers. */
  readonly grantedTwice: ClaimRequest[];
  /** The errors with which servers have stopped. */
  readonly failures: unknown[];
  readonly stopping: AbortSignal;
}

const now = (): bigint => BigInt(Math.round(performance.now() * 1e6));

async function serve(run: Run, driver: ConsensusDriver): Promise<void> {
  for await (const event of driver.leadership({ signal: run.stopping })) {
    if (event.role !== "leader") continue;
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

async function call(run: Run, driver: ConsensusDriver, random: () => number): Promise<void> {
  while (!run.stopping.aborted) {
    await new Promise((resolve) => setTimeout(resolve, 1 + random() * 50));
    const count = 1 + Math.floor(random() * 5);
    const blocks = ["a", "b"].slice(0, 1 + Math.floor(random() * 2)).map((key) => ({ key, count }));
    const invokedAt = now();
    const submitted = await driver.submit({ type: "sequence", groups: [blocks] });
    note(run, submitted.type);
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
 * Asks with a claim, or in a session, until there is an answer; whichever server is asked, its
 * numbers are granted once.
 */
async function claim(
  run: Run,
  drivers: readonly ConsensusDriver[],
  random: () => number,
  caller: number,
): Promise<void> {
  const submit = async (command: OracleCommand): Promise<OracleOutcome | undefined> => {
    await new Promise((resolve) => setTimeout(resolve, 1 + random() * 50));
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
    // once more where there was an answer: a late copy
    for (let copies = 0; copies < 2 && !run.stopping.aborted; ) {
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
        run.grantedTwice.push(request);
      }
      starts = answer.starts;
    }
    if (starts === undefined) run.requests.push({ blocks, invokedAt });
  }
}

async function confirm(run: Run, driver: ConsensusDriver, random: () => number): Promise<void> {
  while (!run.stopping.aborted) {
    await new Promise((resolve) => setTimeout(resolve, 1 + random() * 40));
    const fence = run.etcd.value("/o/fence");
    if (fence === undefined) continue;
    const { reign } = fenceCodec.decode(fence);
    for (const epoch of [reign, reign - 1n] as Epoch[]) {
      const leads = await driver.confirm(epoch);
      note(run, `confirmed ${leads}`);
      if (leads && epoch < reign) run.wronglyConfirmed.push(epoch);
    }
  }
}

function note({ outcomes }: Run, name: string): void {
  outcomes.set(name, (outcomes.get(name) ?? 0) + 1);
}

async function simulate(
  seed: number,
  version: Version,
  faultRates: FaultRates,
  prepare?: (etcd: FakeEtcd) => void,
): Promise<Run> {
  const random = createPrng(seed);
  const etcd = new FakeEtcd(random, version);
  const stopping = new AbortController();
  const run: Run = {
    etcd,
    requests: [],
    outcomes: new Map(),
    wronglyConfirmed: [],
    grantedTwice: [],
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
      create: true,
      logger: silentLogger,
      prefix: "/o/",
    });
    const driver = storeDriver(store);
    drivers.push(driver);
    working.push(serve(run, driver).catch((error: unknown) => void run.failures.push(error)));
    // several: callers that arrive while a check is in flight wait for the next one
    for (let asker = 0; asker < 5; asker++) working.push(confirm(run, driver, random.next));
    for (let caller = 0; caller < 4; caller++) working.push(call(run, driver, random.next));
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
  for (let waited = 0; !isOver && waited < 100; waited++) await vi.advanceTimersByTimeAsync(1_000);
  expect(isOver, "everything ends").toBe(true);
  return run;
}

const VERSIONS: readonly (readonly [string, Version, FaultRates])[] = [
  ["with reads that prove who leads", [3, 6, 9], FAULT_RATES],
  ["with writes that prove who leads, and stale reads", [3, 4, 23], { ...FAULT_RATES, stale: 0.2 }],
];

test.each(VERSIONS)(
  `no number twice and none left out, %s`,
  { ...PROPERTY, timeout: 300_000 },
  async (_, version, faultRates) => {
    let granted = 0;
    let repeated = 0;
    for (let seed = FIRST; seed < FIRST + 5 * SEEDS; seed++) {
      // Seeds that grant little are followed by more, so that enough grants are checked.
      const hasEnough = granted > 100 * SEEDS && repeated > 10 * SEEDS;
      if (seed >= FIRST + SEEDS && hasEnough) break;
      const run = await simulate(seed, version, faultRates);
      const { violations } = checkSequence({ requests: run.requests });
      const { failures, grantedTwice, wronglyConfirmed } = run;
      expect({ seed, failures, violations, grantedTwice, wronglyConfirmed }).toEqual({
        seed,
        failures: [],
        violations: [],
        grantedTwice: [],
        wronglyConfirmed: [],
      });
      granted += run.requests.filter(({ answer }) => answer !== undefined).length;
      repeated += run.outcomes.get("repeated") ?? 0;
    }
    expect(granted).toBeGreaterThan(100 * SEEDS);
    expect(repeated).toBeGreaterThan(10 * SEEDS);
  },
);

const ROLLBACKS: readonly ((etcd: FakeEtcd, restore: (how: Restore) => void) => void)[] = [
  (_, restore) => restore({}),
  (_, restore) => restore({ isBumped: true }),
  (etcd) => etcd.remove("/o/"),
  (_, restore) => restore({ isBumped: true, isNewCluster: true }),
];

test("after a rollback, every server stops and no number is granted twice", {
  ...PROPERTY,
  timeout: 300_000,
}, async () => {
  for (let seed = FIRST; seed < FIRST + SEEDS / 2; seed++) {
    const run = await simulate(seed, [3, 4, 23], { ...FAULT_RATES, stale: 0.2 }, (etcd) => {
      // A rollback is noticed only by servers that have seen a later state, which takes a while.
      const copyAtMs = 1_000 + createPrng(seed).below(5_000);
      setTimeout(() => {
        const restore = etcd.copy();
        setTimeout(() => ROLLBACKS[seed % ROLLBACKS.length]?.(etcd, restore), 12_000);
      }, copyAtMs);
    });
    const { violations } = checkSequence({ requests: run.requests });
    const { failures, grantedTwice } = run;
    expect({ seed, violations, grantedTwice, failures, ...run.etcd.holder("/o/") }).toMatchObject({
      seed,
      violations: [],
      grantedTwice: [],
      failures: Array(3).fill({ code: "TSO_STORAGE" }),
      type: "rollback",
    });
  }
});

test("if only answers are lost, no outcome stays unknown", { timeout: 120_000 }, async () => {
  const run = await simulate(7, [3, 6, 9], { lost: 0.3, late: 0, gone: 0, refused: 0, full: 0 });
  expect(run.outcomes.get("unknown")).toBeUndefined();
  expect(run.outcomes.get("applied")).toBeGreaterThan(100);
  expect(checkSequence({ requests: run.requests }).violations).toEqual([]);
});
