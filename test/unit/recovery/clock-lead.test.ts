/** A restore allows for a stored clock that is ahead. */
import { expect, test } from "vitest";
import { HOUR_MS } from "../../../src/lib/platform/format.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { physicalMsOf, timestamp } from "../../../src/oracle/rules/timestamp.ts";
import type { Restored } from "../../../src/recovery/plan.ts";
import { raiseBackup } from "../../../src/recovery/raise-backup.ts";
import { buildRestoreReport } from "../../../src/recovery/report.ts";
import { grantedSince } from "../../support/granted-since.ts";
import {
  LEASE,
  runServing,
  type ServingWorld,
  settle,
  takeTimestamp,
  value,
} from "../../support/oracle/serving.ts";

const MINUTE_MS = 60_000;
const LEAD_MS = 20 * MINUTE_MS;
const SINCE = grantedSince({ skip: 0 });
const LONGEST = { ...LEASE, ttlMs: 300_000n };

/** Starts a server whose clock is wrong only during its take-over. */
async function start(errorMs: number): Promise<ServingWorld> {
  const world = runServing({ memory: { leads: false } });
  world.clock.now += errorMs;
  world.driver.lead();
  await settle();
  world.clock.now -= errorMs;
  return world;
}

async function wait(world: ServingWorld, minutes: number): Promise<void> {
  for (let second = 0; second < minutes * 60; second++) {
    world.clock.now += 1_000;
    await world.pass(1_000);
  }
}

function copy(state: object): OracleTables {
  if (!(state instanceof OracleTables)) throw new Error("the state cannot be captured");
  const tables = new OracleTables();
  for (const change of state.capture()) tables.change(change);
  return tables;
}

/** Returns a function that restores the present state at the time of its call. */
function backUp({ driver, clock }: ServingWorld): (flags?: { above: bigint }) => Restored {
  const tables = copy(driver.view());
  const taken = { exportedAtMs: clock.now };
  return (flags) =>
    raiseBackup(copy(tables), new OracleTables(), { ...SINCE, ...flags }, clock.now, taken);
}

/** Returns the physical time of a timestamp that follows the longest lease and a leader change. */
async function grantHighest(world: ServingWorld): Promise<number> {
  value(await world.serving.acquireLease(LONGEST));
  world.driver.lead();
  await settle();
  return physicalMsOf(timestamp(await takeTimestamp(world)));
}

function hasWarning(restored: Restored): boolean {
  return /stored clock/.test(JSON.stringify(buildRestoreReport(restored, "the backup").lines));
}

/** Recovers a state that does not record when it was written, such as a disk or a store. */
function recover(tables: OracleTables, nowMs: number): Restored {
  return raiseBackup(tables, tables, SINCE, nowMs);
}

test.each([
  ["at once", async () => undefined, 0],
  ["while the lead ends", (world: ServingWorld) => wait(world, 15), 0],
  ["during a lease", (world: ServingWorld) => world.serving.acquireLease(LONGEST), 0],
  ["during a lease", (world: ServingWorld) => world.serving.acquireLease(LONGEST), 30],
])("the restore of a backup %s exceeds all later grants (%#)", async (_, prepare, minutes) => {
  const world = await start(LEAD_MS);
  await prepare(world);
  const leadMs = world.driver.view().clock - world.clock.now;
  const restore = backUp(world);
  await wait(world, minutes);
  const highest = await grantHighest(world);

  expect(restore().highWater).toBeGreaterThan(highest);
  expect(restore().highWater).toBeLessThan(world.clock.now + leadMs + 7 * MINUTE_MS);
  expect(hasWarning(restore())).toBe(true);
});

test("a restore allows for a lead that only the backup's high water shows", async () => {
  const world = await start(0);
  world.clock.now += LEAD_MS;
  await takeTimestamp(world);
  world.clock.now -= LEAD_MS;
  const restore = backUp(world);
  expect(restore().highWater).toBeGreaterThan(await grantHighest(world));
});

test("a backup from before a clock was wrong needs the option above", async () => {
  const world = await start(0);
  const restore = backUp(world);
  world.clock.now += LEAD_MS;
  const highest = await grantHighest(world);
  world.clock.now -= LEAD_MS;

  expect(restore().highWater).toBeLessThan(highest);
  expect(restore({ above: BigInt(highest) << 18n }).highWater).toBeGreaterThanOrEqual(highest);
});

test("the high water reveals the lead of a disk that is older than that lead", async () => {
  const world = await start(LEAD_MS);
  await wait(world, 21);
  const disk = copy(world.driver.view());
  await wait(world, 30);
  const highest = await grantHighest(world);
  const { highWater } = recover(disk, world.clock.now);
  expect(highWater).toBeGreaterThan(highest);
  expect(recover(disk, world.clock.now).highWater, "a second run adds nothing").toBe(highWater);
});

test.each([0, 30_000, -HOUR_MS])("a start that was %i ms off adds nothing", async (errorMs) => {
  const world = await start(errorMs);
  for (const act of [() => wait(world, 2), () => grantHighest(world), () => wait(world, 6)]) {
    await act();
    expect(recover(copy(world.driver.view()), world.clock.now).clockLead).toBeUndefined();
    expect(backUp(world)().clockLead).toBeUndefined();
    expect(hasWarning(backUp(world)())).toBe(false);
  }
});

test("a state without a leader, whose clock is later than its high water, has no lead", () => {
  const tables = new OracleTables();
  tables.change({ type: "clock", clock: HOUR_MS });
  expect(recover(tables, HOUR_MS).clockLead).toBeUndefined();
});
