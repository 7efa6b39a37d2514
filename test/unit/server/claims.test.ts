/** What a server stores for claims, and when. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { ClaimRequest } from "../../../src/oracle/rules/claims/commands.ts";
import { commandCodec } from "../../../src/oracle/rules/codec.ts";
import { START_MS } from "../../support/oracle/served.ts";
import {
  applied,
  runServing,
  type ServingWorld,
  settle,
  startServing,
  value,
} from "../../support/oracle/serving.ts";
import { property } from "../../support/property.ts";
import { until } from "../../support/until.ts";

const HOUR_MS = 3_600_000;

const claim = (
  name: string,
  change: Partial<Extract<ClaimRequest, { type: "claim" }>> = {},
): ClaimRequest => ({ type: "claim", blocks: [{ key: "a", count: 1 }], name, ...change });

async function take({ serving }: ServingWorld, ...requests: readonly ClaimRequest[]) {
  return value(await serving.claims.take(requests)).answers;
}

/** The wall clock and the timers advance together. */
async function passMinutes(world: ServingWorld, minutes: number): Promise<void> {
  for (let passed = 0; passed < minutes; passed++) {
    world.clock.now += 60_000;
    await world.pass(60_000);
  }
}

test.each<readonly [string, ClaimRequest, string]>([
  ["an empty claim", claim(""), "invalid-claim"],
  ["a claim without blocks", claim("x", { blocks: [] }), "empty-group"],
  ["a claim without its date", claim("x"), "claim-undated"],
  ["a date in the future", claim("x", { sinceMs: START_MS + HOUR_MS }), "claim-from-future"],
])("%s is refused, and takes no value", async (_, request, reason) => {
  const world = await startServing({ claims: { retentionMs: HOUR_MS } });
  expect(await take(world, request)).toMatchObject([{ refusal: { reason } }]);
  expect(world.driver.view().claims?.count).toBe(0);
  expect(await take(world, request, claim("x", { sinceMs: START_MS }))).toMatchObject([
    { refusal: { reason } },
    { type: "granted", starts: [0n] },
  ]);
  expect(world.driver.view().claims?.settings).toMatchObject({ retentionMs: HOUR_MS });
});

test("values are counted when they are taken, and not when a claim is retried", async () => {
  const world = await startServing();
  const three = claim("x", { blocks: [{ key: "a", count: 3 }] });
  await take(world, three, claim("y"), three);
  await take(world, three);
  expect(world.serving.counters.sequenceValuesIssued).toBe(4);
});

test("a server without retention drops no claims, even if its predecessor had a retention", async () => {
  const before = await startServing({ claims: { retentionMs: HOUR_MS } });
  await take(before, claim("x", { sinceMs: START_MS }));
  before.serving.stop();
  await before.ended;

  const after = runServing({ on: before.driver });
  await settle();
  await after.pass(HOUR_MS + 120_000);
  expect(after.driver.view().claims).toMatchObject({ count: 1, settings: { retentionMs: 0 } });
  expect(await take(after, claim("x"))).toMatchObject([{ starts: [0n], isRepeated: true }]);
});

test("old claims with the longest keys are dropped in commands that fit in a log entry", async () => {
  const options = { claims: { retentionMs: HOUR_MS }, limits: { maxKeyBytes: 1_024 } };
  const world = await startServing(options);
  const blocks = [{ key: "k".repeat(1_024), count: 1 }];
  const names = Array.from({ length: 1_000 }, (_, index) => `${index}`.padEnd(256, "x"));
  await take(world, ...names.map((name) => claim(name, { blocks, sinceMs: START_MS })));
  await passMinutes(world, 61);
  expect(world.driver.view().claims?.count).toBe(0);
  const sizes = world.commandsOf("claims-tidy").map((each) => commandCodec.encode(each).length);
  expect(Math.max(...sizes)).toBeLessThan(1_048_576);
});

test("if the driver drops no old claims, the server waits a minute before it retries", async () => {
  const world = await startServing({ claims: { retentionMs: HOUR_MS } });
  const names = Array.from({ length: 1_000 }, (_, index) => `${index}`);
  await take(world, ...names.map((name) => claim(name, { sinceMs: START_MS })));
  world.driver.answer = ({ type }) =>
    type === "claims-tidy"
      ? applied({ type: "refused", refusal: { reason: "no-limits" } })
      : undefined;
  const asked = () => world.commandsOf("claims-tidy").length;
  for (let minute = 1; minute <= 62; minute++) {
    await passMinutes(world, 1);
    await until("it asks", () => asked() >= minute || undefined, 1);
    await settle();
    expect(asked()).toBe(minute);
  }
  world.driver.answer = undefined;
  await world.pass(60_000);
  await until("all are dropped", () => world.driver.view().claims?.count === 0 || undefined, 1);
});

test("the log warns once at 80% of the limit on claims", async () => {
  const events: unknown[] = [];
  const ignore = (): void => undefined;
  const warn = ({ event }: { readonly event?: unknown }): void => void events.push(event);
  const logger = { debug: ignore, info: ignore, error: ignore, warn };
  const world = await startServing({ claims: { max: 5 }, logger });
  await take(world, claim("1"), claim("2"), claim("3"));
  expect(events).toEqual([]);
  await take(world, claim("4"));
  await take(world, claim("5"));
  expect(events).toEqual(["claims-nearly-full"]);
});

test("only a date in seconds near the leader's time causes a warning, and only once", async () => {
  const world = await startServing({ claims: { retentionMs: HOUR_MS } });
  const countWarningsAfter = async (sinceMs: number): Promise<number> => {
    expect(await take(world, claim(`${sinceMs}`, { sinceMs }))).toMatchObject([
      { type: "granted" },
    ]);
    return world.log.filter(({ fields }) => fields["event"] === "claim-dated-in-seconds").length;
  };
  for (const sinceMs of [1, 1_000, 1e9, 1e10, Date.UTC(2001, 0), START_MS]) {
    expect(await countWarningsAfter(sinceMs), `since ${sinceMs}`).toBe(0);
  }
  expect(await countWarningsAfter(START_MS / 1_000)).toBe(1);
  expect(await countWarningsAfter(START_MS / 1_000 + 1)).toBe(1);
});

test.each([5_000, 21 * 24 * HOUR_MS])(
  "a test's clock that begins at %i ms causes no warning about seconds",
  async (nowMs) => {
    const world = await startServing({ clock: () => nowMs });
    const requests = [nowMs, nowMs / 1_000].map((sinceMs) => claim(`${sinceMs}`, { sinceMs }));
    expect(await take(world, ...requests)).toMatchObject([{ starts: [0n] }, { starts: [1n] }]);
    expect(world.driver.view().highWater).toBeLessThan(nowMs + HOUR_MS);
    expect(world.log.map(({ fields }) => fields["event"])).not.toContain("claim-dated-in-seconds");
  },
);

const keptWarnings = ({ log }: ServingWorld) =>
  log.filter(({ fields }) => fields["event"] === "claims-kept");

test.each([
  { aheadMinutes: 0, isDropped: true },
  { aheadMinutes: 7, isDropped: true },
  { aheadMinutes: 15, isDropped: false },
  { aheadMinutes: 120, isDropped: false },
])(
  "after a start with the clock $aheadMinutes minutes ahead, recent claims are still taken",
  async ({ aheadMinutes, isDropped }) => {
    const world = await startServing({ claims: { retentionMs: HOUR_MS } });
    world.clock.now -= aheadMinutes * 60_000;
    await take(world, claim("old", { sinceMs: world.clock.now }));
    await passMinutes(world, 70); // The stored clock loses up to 7 minutes of its lead.
    expect(world.driver.view().claims?.count).toBe(isDropped ? 0 : 1);
    expect(keptWarnings(world)).toHaveLength(isDropped ? 0 : 1);
    const sinceMs = world.clock.now - 0.4 * HOUR_MS;
    expect(await take(world, claim("new", { sinceMs }))).toMatchObject([{ starts: [1n] }]);
  },
);

test("undated claims are dropped half a retention after retention is turned on", async () => {
  const before = await startServing();
  await take(before, claim("undated"));
  await passMinutes(before, 61);
  before.serving.stop();
  await before.ended;

  const world = runServing({ on: before.driver, claims: { retentionMs: HOUR_MS } });
  world.clock.now = before.clock.now;
  await settle();
  for (let minute = 1; minute <= 33; minute++) {
    await passMinutes(world, 1);
    const waiting = claim(`${minute}`, { sinceMs: world.clock.now - 29 * 60_000 });
    expect(await take(world, waiting)).toMatchObject([{ type: "granted" }]);
  }
  expect(keptWarnings(world)).toHaveLength(1);
  expect(world.driver.view().claims?.claim("a", "undated")).toBeUndefined();
});

test("the rules accept a placeholder, because stored logs may contain one", async () => {
  expect(await take(await startServing(), claim("undefined"))).toMatchObject([{ starts: [0n] }]);
});

const ON_ARRIVAL = { retentionMs: HOUR_MS, dateOnArrival: true };

property(
  "a claim dated on arrival keeps its number for the retention, however often it is retried",
  fc.property(
    fc.array(fc.tuple(fc.constantFrom("x", "y"), fc.nat(40)), { minLength: 4, maxLength: 8 }),
    async (steps) => {
      const world = await startServing({ claims: ON_ARRIVAL, windowAheadMs: 60_000 });
      const grants = new Map<string, { readonly start: bigint; readonly atMs: number }>();
      let next = 0n;
      for (const [name, minutes] of steps) {
        await passMinutes(world, minutes);
        const isRepeated = world.clock.now - (grants.get(name)?.atMs ?? 0) < HOUR_MS;
        if (!isRepeated) grants.set(name, { start: next++, atMs: world.clock.now });
        const starts = [grants.get(name)?.start];
        expect(await take(world, claim(name))).toMatchObject([{ starts, isRepeated }]);
      }
      world.serving.stop();
    },
  ),
  { runs: 10 },
);

test("dating on arrival frees a full server, and never gives a dated request a second number", async () => {
  const before = await startServing({ claims: { max: 2 } });
  const dated = claim("dated", { sinceMs: START_MS });
  await take(before, claim("undated"), dated);
  before.serving.stop();
  await before.ended;

  const world = runServing({ on: before.driver, claims: { max: 2, ...ON_ARRIVAL } });
  await settle();
  await passMinutes(world, 59);
  expect(await take(world, claim("undated"), dated, claim("new"))).toMatchObject([
    { starts: [0n] },
    { starts: [1n] },
    { refusal: { reason: "claim-limit" } },
  ]);
  await passMinutes(world, 2);
  expect(await take(world, claim("undated"), dated, claim("new"))).toMatchObject([
    { starts: [2n] },
    { refusal: { reason: "claim-too-old" } },
    { starts: [3n] },
  ]);
});

test.each([-45, 45])(
  "a clock jump of %i minutes refuses no claim dated on arrival",
  async (minutes) => {
    const world = await startServing({ claims: ON_ARRIVAL });
    await take(world, claim("old"));
    await passMinutes(world, 61);
    world.clock.now += minutes * 60_000;
    expect(await take(world, claim("new"))).toMatchObject([{ starts: [1n] }]);
  },
);

test("dateOnArrival must be a boolean", () => {
  expect(() => runServing({ claims: { dateOnArrival: "false" as never } })).toThrow(
    /true or false/,
  );
});

test("a new leader whose wall clock is ahead expires no claim early", async () => {
  const world = await startServing({ claims: { retentionMs: HOUR_MS } });
  const request = claim("x", { sinceMs: START_MS });
  await take(world, request);
  world.clock.now += 20 * HOUR_MS;
  world.driver.lead();
  await settle();
  await passMinutes(world, 3);
  expect(world.serving.state).toEqual({ type: "serving", epoch: 2n });
  expect(await take(world, request)).toMatchObject([{ starts: [0n], isRepeated: true }]);
});
