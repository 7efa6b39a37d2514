/** The warning about a stored clock that is ahead, and the value of `--above` that it advises. */
import { expect, test } from "vitest";
import { HOUR_MS } from "../../../src/lib/platform/format.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { physicalMsOf, timestamp } from "../../../src/oracle/rules/timestamp.ts";
import { describeBackupClock, previewClockLead } from "../../../src/recovery/clock-lead.ts";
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
const DOUBT = /add (\d+) to that value for each further second/;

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

function findWarning(restored: Restored): string | undefined {
  return buildRestoreReport(restored, "the backup").lines.find((line) => /stored clock/.test(line));
}

function readNumber(warning: string | undefined, pattern = /--above (\d+)/): bigint {
  expect(warning).toMatch(pattern);
  return BigInt(warning?.match(pattern)?.[1] ?? 0);
}

test.each([
  ["after timestamps have caught up", (world: ServingWorld) => wait(world, 21)],
  ["during a lease", (world: ServingWorld) => world.serving.acquireLease(LONGEST)],
])("the value for a backup %s exceeds all later grants", async (_, prepare) => {
  const world = await start(LEAD_MS);
  await prepare(world);
  const restore = backUp(world);
  await wait(world, 30);
  const highest = await grantHighest(world);

  expect(restore().highWater).toBeLessThan(highest);
  expect(restore().clockLead?.reachedMs).toBeGreaterThan(highest);
  const warning = findWarning(restore());
  expect(warning).not.toMatch(DOUBT);
  const above = readNumber(warning);
  expect(findWarning({ ...restore(), isHostLog: true })).toContain(`above: ${above}n`);

  world.clock.now += 9 * MINUTE_MS;
  expect(restore({ above }).highWater).toBeGreaterThan(highest);
  expect(findWarning(restore({ above }))).toBeUndefined();
  expect(findWarning(restore({ above: BigInt(highest - 1) << 18n }))).toBeDefined();
});

test("a clock that was stored long before the backup gives a value that can be corrected", async () => {
  const world = await start(LEAD_MS);
  await wait(world, 15);
  const restore = backUp(world);
  const highest = await grantHighest(world);

  const warning = findWarning(restore());
  const further = BigInt(LEAD_MS / 1_000) - readNumber(warning, /is (\d+) s ahead/);
  const above = readNumber(warning) + further * readNumber(warning, DOUBT);
  expect(restore({ above: readNumber(warning) }).highWater).toBeLessThan(highest);
  expect(restore({ above }).highWater).toBeGreaterThan(highest);
});

test("the high water reveals the lead of a disk that is older than that lead", async () => {
  const world = await start(LEAD_MS);
  await wait(world, 21);
  const disk = copy(world.driver.view());
  await wait(world, 30);
  const highest = await grantHighest(world);
  const [warning] = previewClockLead(disk, SINCE, world.clock.now);
  expect(physicalMsOf(timestamp(readNumber(warning)))).toBeGreaterThan(highest);
});

test.each([0, 30_000, -HOUR_MS])("a start that was %i ms off gives no warning", async (errorMs) => {
  const world = await start(errorMs);
  for (const act of [() => wait(world, 2), () => grantHighest(world), () => wait(world, 6)]) {
    await act();
    const tables = copy(world.driver.view());
    const { now } = world.clock;
    expect(describeBackupClock(tables.clock, now)).toEqual([]);
    expect(previewClockLead(tables, SINCE, now)).toEqual([]);
    expect(findWarning(backUp(world)())).toBeUndefined();
  }
});

test("the warning for a backup that waited for a snapshot names that cause", async () => {
  const world = await start(0);
  const taken = { exportedAtMs: world.clock.now };
  await wait(world, 2);
  await takeTimestamp(world);
  const tables = copy(world.driver.view());
  const restored = raiseBackup(tables, new OracleTables(), SINCE, world.clock.now, taken);
  expect(findWarning(restored)).toMatch(/waited .* snapshot/);
});

test("a state without a leader, whose clock is later than its high water, gives no warning", () => {
  const tables = new OracleTables();
  tables.change({ type: "clock", clock: HOUR_MS });
  expect(previewClockLead(tables, SINCE, HOUR_MS)).toEqual([]);
});
