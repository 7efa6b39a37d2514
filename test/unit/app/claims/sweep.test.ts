/** `keepClaimsDays`, and the results of claims under `eraseWithinDays`. */
import { expect, test } from "vitest";
import { defineMachine } from "../../../../src/app/index.ts";
import { ClaimSweep } from "../../../../src/app/leader/claim-sweep.ts";
import { epoch } from "../../../../src/lib/base/epoch.ts";
import { DAY_MS, HOUR_MS } from "../../../../src/lib/platform/format.ts";
import { applyWrites } from "../../../../src/machine/apply.ts";
import { claimRowCodec } from "../../../../src/machine/claims.ts";
import { createState, openRows } from "../../../../src/machine/state.ts";
import { CLAIMS_TABLE } from "../../../../src/machine/tables/catalog.ts";
import { toStoredRow } from "../../../../src/machine/tables/rows.ts";
import { TestCluster } from "../../../../src/testing/app/test-cluster.ts";
import { Pods } from "../embedded/pods.ts";
import { SHOP, settle, shop } from "./shop.ts";

const daily = { shop: defineMachine({ ...SHOP, keepClaimsDays: 1 }) };
const eraseWithinDays = 0.001;
const WITHIN_MS = eraseWithinDays * DAY_MS;

test.each([0, 0.5, -1, Number.NaN, "7"])("keepClaimsDays cannot be %o", (days) => {
  expect(() => defineMachine({ ...SHOP, keepClaimsDays: days as number })).toThrow(
    /keepClaimsDays is .* at least 1/,
  );
});

test("a claim is kept by default, and for keepClaimsDays with that option", async () => {
  await using cluster = await TestCluster.start({ machines: { ...daily, kept: shop } });
  const { machines } = cluster.node(2);
  const payBoth = async () => [
    await machines.shop.pay("tea", { claim: "a" }),
    await machines.kept.pay("tea", { claim: "a" }),
  ];
  const payAfter = async (ms: number) => {
    await cluster.skip(ms);
    await cluster.pass(5_000);
    return payBoth();
  };
  expect(await payBoth()).toEqual([1, 2]);
  expect(await payAfter(DAY_MS - 60_000)).toEqual([1, 2]);
  expect(await payAfter(60_000)).toEqual([3, 2]);
  expect(await payAfter(1_000 * DAY_MS)).toEqual([4, 2]);
});

test("a claim that a leader with a slow clock has stored does not expire early", async () => {
  await using cluster = await TestCluster.start({ machines: daily, nodes: 1 });
  const { pay } = cluster.node(1).machines.shop;
  await pay("first");
  cluster.turnClock(1, -2 * DAY_MS);
  const number = await pay("tea", { claim: "a" });
  cluster.turnClock(1, 2 * DAY_MS);
  await cluster.pass(5_000);
  expect(await pay("tea", { claim: "a" })).toBe(number);
});

test("a clock that the oracle does not accept deletes no claim", async () => {
  await using cluster = await TestCluster.start({ machines: daily, nodes: 1 });
  const pay = () => cluster.node(1).machines.shop.pay("tea", { claim: "a" });
  await pay();
  cluster.turnClock(1, 4_000 * DAY_MS);
  await cluster.pass(5_000);
  expect(cluster.takeUnexpectedFaults()).toEqual([expect.stringContaining("accept-clock-jump")]);
  cluster.turnClock(1, -4_000 * DAY_MS);
  await cluster.heal();
  expect(await pay()).toBe(1);
});

test("a host's log deletes old claims too", async () => {
  using pods = new Pods();
  let aheadMs = 0;
  const options = { clock: () => pods.hosts.timers.wall() + aheadMs };
  await pods.start(daily, { options });
  const { pay } = (await pods.start(daily, { options })).machines.shop;
  const payAt = async (ms: number) => {
    aheadMs = ms;
    await pods.pass(3_000);
    return pay("tea", { claim: "a" });
  };
  expect([await payAt(0), await payAt(23 * HOUR_MS), await payAt(25 * HOUR_MS)]).toEqual([1, 1, 2]);
  expect(pods.events).toEqual([]);
});

test("eraseWithinDays removes a result, but the call still does not run again", async () => {
  await using cluster = await TestCluster.start({ machines: { shop }, nodes: 1, eraseWithinDays });
  const { pay, count } = cluster.node(1).machines.shop;
  const payAfter = async (ms: number) => {
    await cluster.pass(ms);
    return settle(pay("tea", { claim: "a" }));
  };
  expect([await payAfter(0), await payAfter(WITHIN_MS / 4 - 1_000)]).toEqual([1, 1]);
  expect(await payAfter(4_000)).toBe("TSO_CLAIM_FORGOTTEN");
  expect(await count()).toBe(1);
});

test("a fast clock neither delays the erasure of its results nor hastens that of later ones", async () => {
  await using cluster = await TestCluster.start({ machines: { shop }, nodes: 1, eraseWithinDays });
  const { pay } = cluster.node(1).machines.shop;
  const payBoth = () => Promise.all(["a", "b"].map((claim) => settle(pay("tea", { claim }))));
  cluster.turnClock(1, DAY_MS);
  await pay("tea", { claim: "a" });
  cluster.turnClock(1, -DAY_MS);
  await pay("tea", { claim: "b" });
  await cluster.pass(3_000);
  expect(await payBoth()).toEqual(["TSO_CLAIM_FORGOTTEN", 2]);
  await cluster.pass(WITHIN_MS / 4);
  expect(await payBoth()).toEqual(["TSO_CLAIM_FORGOTTEN", "TSO_CLAIM_FORGOTTEN"]);
});

test("the results of a retired machine's claims are erased", async () => {
  const machines = { shop, old: shop };
  await using cluster = await TestCluster.start({ machines, nodes: 1, eraseWithinDays });
  await cluster.node(1).machines.old.pay("tea", { claim: "a" });
  const retiring = await cluster.deploy(1, { shop }, { retired: ["old"] });
  for (let ms = 0; ms < WITHIN_MS / 2; ms += 1_000) {
    await cluster.pass(1_000);
    expect(retiring.status().problems).toEqual([]);
  }
  const { state } = retiring.parts.retired["old"] ?? expect.unreachable();
  const rows = [...(state.tables.get(CLAIMS_TABLE)?.entries() ?? [])];
  expect(rows.map(([, row]) => claimRowCodec.decode(Buffer.from(row, "latin1")).answer)).toEqual([
    undefined,
  ]);
});

test("a node reports results that no leader erases, until one does", async () => {
  const machines = { shop: defineMachine({ ...SHOP, feed: undefined }) };
  await using cluster = await TestCluster.start({ machines, eraseWithinDays });
  const isReported = () => /claims of machine shop/.test(cluster.node(1).status().problems.join());
  await cluster.node(1).machines.shop.pay("tea", { claim: "a" });
  cluster.kill(2);
  cluster.kill(3);
  await cluster.pass(WITHIN_MS / 4);
  expect(isReported()).toBe(false);
  await cluster.pass(WITHIN_MS / 4);
  expect(isReported()).toBe(true);
  await cluster.heal();
  await cluster.pass(3_000);
  expect(isReported()).toBe(false);
});

/** A leader with 40,000 claims, of which every `dueEvery`th has expired. */
function createLeader(claimMs: number, dueEvery: number) {
  const state = createState();
  const rows = openRows(state, CLAIMS_TABLE);
  const wallMs = 1_000 * DAY_MS;
  for (let at = 0; at < 40_000; at++) {
    const row = claimRowCodec.encode({ timestampMs: at % dueEvery === 0 ? 0 : wallMs });
    rows.set(Buffer.of(at * 7, at >> 8, at).toString("base64url"), toStoredRow(row));
  }
  let now = 0;
  const timers = { now: () => now, soon: queueMicrotask };
  const value = { epoch: epoch(1n), grant: { physicalMs: wallMs } };
  const start = (random: number) =>
    new ClaimSweep(
      { state },
      {
        claimMs,
        random: () => random,
        clock: () => wallMs,
        timers: timers as never,
        serving: { getUnconfirmedTs: async () => ({ ok: true, value }) as never },
        async append({ batches }) {
          for (const { writes } of batches.flatMap(({ calls }) => calls)) {
            applyWrites(state, writes);
          }
          return { status: "applied" };
        },
      },
    );
  async function runUpkeeps(sweep: ClaimSweep, count: number): Promise<number> {
    for (let upkeep = 0; upkeep < count; upkeep++) {
      now += 1_000;
      while (sweep.isDue) await sweep.runStep(value.epoch);
    }
    return 40_000 - rows.size;
  }
  return { start, runUpkeeps };
}

test("a backlog of old claims is deleted without waiting for later upkeeps", async () => {
  const { start, runUpkeeps } = createLeader(DAY_MS, 2);
  expect(await runUpkeeps(start(0.5), 1)).toBe(20_000);
});

test("the sweep visits every claim within an eighth of the age, and otherwise takes its time", async () => {
  const hurried = createLeader(8 * 4_000, 100);
  expect(await hurried.runUpkeeps(hurried.start(0.5), 4)).toBe(400);
  const leisurely = createLeader(DAY_MS, 100);
  expect(await leisurely.runUpkeeps(leisurely.start(0.5), 4)).toBeLessThan(200);
});

test("processes that each lead only briefly reach every claim", async () => {
  const { start, runUpkeeps } = createLeader(DAY_MS, 100);
  let deleted = 0;
  for (let at = 0; at < 64; at++) deleted = await runUpkeeps(start(at / 64), 1);
  expect(deleted).toBe(400);
});
