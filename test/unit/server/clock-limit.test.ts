/** Wall clocks far ahead of the data, at a take-over and while a server runs. */
import { describe, expect, test } from "vitest";
import { START_MS } from "../../support/oracle/served.ts";
import {
  DAY_MS,
  LEASE,
  runServing,
  type ServingWorld,
  settle,
  startServing,
  value,
} from "../../support/oracle/serving.ts";

const warnings = ({ log }: ServingWorld): readonly string[] =>
  log.filter(({ level }) => level === "warn").map(({ message }) => message);

const AWAY_DAYS = [3, 100, 365, 3_649];

describe("after days", () => {
  test.each(AWAY_DAYS)("off (%i), a server continues immediately, with a warning", async (days) => {
    const world = runServing({ memory: { highWater: START_MS - days * DAY_MS } });
    await settle();
    expect(value(await world.serving.getTs(1)).grant.physicalMs).toBe(START_MS);
    expect(warnings(world)).toEqual([
      expect.stringMatching(`^the clock reads 2023-11-14T22:13:20.000Z, ${days} days after`),
    ]);
  });

  test.each(AWAY_DAYS)(
    "asleep (%i), a server continues immediately, with one warning",
    async (days) => {
      const world = await startServing();
      world.clock.now += (days + 1) * DAY_MS;
      const answers = await Promise.all([1, 2, 3].map(() => world.serving.getTs(1)));
      for (const answer of answers) expect(value(answer).grant.physicalMs).toBe(world.clock.now);
      await world.elapse(10_000);
      expect(warnings(world)).toHaveLength(1);
    },
  );

  test("off with a stored lease, a clock beyond the limit is refused, and nothing changes", async () => {
    const first = await startServing();
    await first.serving.acquireLease(LEASE);
    first.serving.stop();
    await first.ended;
    const { highWater, fence } = first.driver.view();
    first.driver.lead();
    const world = runServing({ on: first.driver, clock: () => highWater + 3_650 * DAY_MS + 1 });
    expect(await world.ended).toEqual({
      error: expect.objectContaining({ code: "TSO_LIMIT_REACHED" }),
    });
    expect(world.driver.view()).toMatchObject({ highWater, fence, leaseCount: 1 });
    const accepting = runServing({
      on: first.driver,
      acceptClockJump: true,
      clock: () => highWater + 3_650 * DAY_MS + 1,
    });
    await settle();
    expect(value(await accepting.serving.getTs(1)).grant.physicalMs).toBe(
      highWater + 3_650 * DAY_MS + 1,
    );
  });
});

test("a clock up to a day ahead is not reported", async () => {
  const world = runServing({ memory: { highWater: START_MS - DAY_MS } });
  await settle();
  expect(world.serving.state.type).toBe("serving");
  expect(warnings(world)).toEqual([]);
});

test("a driver that confirms only a leader that has taken over is asked to read its state", async () => {
  const first = await startServing();
  await first.serving.acquireLease(LEASE);
  first.serving.stop();
  await first.ended;
  const { driver } = first;
  const { clock } = driver.view();
  const epoch = driver.lead();
  driver.confirms = (asked) => driver.view().fence === asked;
  const world = runServing({ on: driver, clock: () => START_MS + DAY_MS });
  await settle();
  expect(world.serving.state).toEqual({ type: "serving", epoch });
  expect(world.commandsOf("take-over").at(-1)?.now).toBe(clock);
});
