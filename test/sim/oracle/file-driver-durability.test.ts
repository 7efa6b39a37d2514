/**
 * Durability on the faulty disk: a run of 200 commands, a crash with loss of every unsynced byte at
 * each disk operation, also torn and doubled crashes during recovery: what was acknowledged is
 * there, nothing else half is.
 */
import { describe, expect, test } from "vitest";
import type { Epoch } from "../../../src/lib/base/epoch.ts";
import { createPrng } from "../../../src/lib/base/prng.ts";
import type { Disk } from "../../../src/lib/disk/disk.ts";
import type { ConsensusDriver, Submitted } from "../../../src/oracle/driver.ts";
import { fileDriver } from "../../../src/oracle/drivers/file.ts";
import type { OracleCommand } from "../../../src/oracle/rules/command.ts";
import { resolveLimits } from "../../../src/oracle/rules/limits.ts";
import { FaultyDisk, type PowerCut } from "../../../src/testing/faulty-disk.ts";
import { type CrashPoint, crashingDisk, isCrash } from "../../support/disk/crashes.ts";
import { range } from "../../support/disk/journals.ts";
import { drawRun, printView, type Run, runOf } from "../../support/oracle/oracle-runs.ts";
import { isNightly, nightlyOnly } from "../../support/seeds.ts";

const DIRECTORY = "/data";
const COMMANDS = 200;
/** Thousands of runs and recoveries: a limit that only a hang can meet. */
const TIMEOUT_MS = 180_000;
const LIMITS = resolveLimits({ maxHolderBytes: 1_000 });

/** What was promised to whoever listened before a crash. */
interface Promised {
  /** Steps that were begun, in order, and how many of them were acknowledged. */
  begun: number;
  acknowledged: number;
  /** The highest epoch that a driver reported. */
  epoch: bigint;
}

interface Node {
  readonly driver: ConsensusDriver;
  readonly reign: Epoch;
}

/** One process after the other, until all is done or the disk is dead. */
async function live(disk: Disk, run: Run, segmentBytes: number, promised: Promised): Promise<void> {
  for (const steps of run.processes) {
    const { driver } = await start(disk, segmentBytes, promised);
    for (const step of steps) {
      promised.begun += 1;
      const submitted = await Promise.all(step.map((command) => driver.submit(command)));
      if (submitted.some(hasFailed)) return; // the process ends
      promised.acknowledged += 1;
    }
    await driver.close();
  }
}

/** A crash seen from inside: a failed disk, told as such. Any other answer is part of a run. */
function hasFailed(submitted: Submitted): boolean {
  if (submitted.type === "applied") return false;
  expect(submitted).toMatchObject({ type: "unknown", reason: "storage" });
  return true;
}

async function start(disk: Disk, segmentBytes: number, promised: Promised): Promise<Node> {
  const create = promised.epoch === 0n; // The first start is repeated until it succeeds.
  const driver = await fileDriver({ directory: DIRECTORY, create, segmentBytes, disk });
  const { value } = await driver.leadership()[Symbol.asyncIterator]().next();
  if (value?.role !== "leader") throw new Error("the driver must lead once it is open");
  expect(value.epoch, "epochs strictly increase").toBeGreaterThan(promised.epoch);
  promised.epoch = value.epoch;
  return { driver, reign: value.epoch };
}

/** Starts on what a crash left, and looks. @returns the number of steps that the state holds */
async function recover(
  disk: Disk,
  run: Run,
  segmentBytes: number,
  promised: Promised,
): Promise<Node> {
  const node = await start(disk, segmentBytes, promised);
  // asks for nothing: so that the state is read
  await node.driver.submit({ type: "sequence", groups: [] });
  const found = printView(node.driver.view());
  const steps = range(promised.acknowledged, promised.begun).find(
    (count) => run.states[count] === found,
  );
  if (steps === undefined) {
    const holds = run.states.indexOf(found);
    throw new Error(
      `${promised.acknowledged} of ${promised.begun} steps were acknowledged, and the state is that of ${holds < 0 ? "none" : holds}`,
    );
  }
  expect(node.driver.view().highWater).toBeGreaterThanOrEqual(
    run.highWaters[promised.acknowledged] ?? 0,
  );
  promised.acknowledged = steps; // what was shown must stay
  return node;
}

/** Checks that the next epoch begins above everything that was promised. */
async function checkNextEpoch({ driver, reign }: Node): Promise<void> {
  const { highWater } = driver.view();
  const next = driver.view().sequence("a")?.next ?? 0n;
  const window = { now: 1_700_000_000_000, failoverAdvanceMs: 500, maxClockJumpMs: 86_400_000 };
  const [takenOver, granted] = await Promise.all(
    [
      { type: "take-over", epoch: reign, ...window, limits: LIMITS } as const,
      { type: "sequence", groups: [[{ key: "a", count: 1 }]] } as const,
    ].map((command: OracleCommand) => driver.submit(command)),
  );
  expect(takenOver).toMatchObject({ type: "applied", outcome: { type: "taken-over" } });
  expect(driver.view().highWater).toBeGreaterThan(highWater);
  expect(granted).toEqual({
    type: "applied",
    outcome: { type: "sequence", groups: [{ type: "granted", starts: [next] }] },
  });
}

/** The disk of a run that dies so, and what it promised. */
async function crashed(
  run: Run,
  segmentBytes: number,
  death: CrashPoint,
): Promise<{ readonly disk: FaultyDisk; readonly promised: Promised }> {
  const disk = new FaultyDisk();
  const promised = { begun: 0, acknowledged: 0, epoch: 0n };
  await dies(live(crashingDisk(disk, death), run, segmentBytes, promised));
  return { disk, promised };
}

async function dies(work: Promise<unknown>): Promise<void> {
  await work.catch((error: unknown) => {
    if (!isCrash(error)) throw error;
  });
}

async function wholeRun(run: Run, segmentBytes: number): Promise<FaultyDisk> {
  const disk = new FaultyDisk();
  const promised = { begun: 0, acknowledged: 0, epoch: 0n };
  await live(disk, run, segmentBytes, promised);
  expect(promised).toMatchObject({
    acknowledged: run.states.length - 1,
    epoch: BigInt(run.processes.length),
  });
  return disk;
}

/** Each time it is asked for, the same cut. */
const CUTS: readonly [() => PowerCut, ...(() => PowerCut)[]] = [
  () => "drops",
  () => "keeps",
  ...[1, ...nightlyOnly(2, 3, 4)].map((seed) => () => createPrng(seed)),
];
const WHEN: readonly [CrashPoint["when"], CrashPoint["when"]] = ["before", "after"];

describe.each([
  { segmentBytes: 4_096, seed: 1 },
  ...(isNightly ? [{ segmentBytes: 8_192, seed: 2 }] : []),
])("a run of 200 commands in segments of $segmentBytes bytes", async ({ segmentBytes, seed }) => {
  const run = drawRun({ seed, commands: COMMANDS, processes: 5, limits: LIMITS });
  const { operations } = await wholeRun(run, segmentBytes);
  const deaths = range(1, operations).flatMap((operation) =>
    WHEN.map((when) => ({ operation, when })),
  );
  const report = (what: string): void =>
    void process.stdout.write(`durability, segments of ${segmentBytes}: ${what}\n`);

  test("covers the cases that the crash tests need", async () => {
    expect(run.commands).toBeGreaterThanOrEqual(COMMANDS);
    expect(new Set(run.states).size).toBeGreaterThan(80);
    const disk = new FaultyDisk();
    const seen = { link: 0, remove: 0, beside: 0 };
    let isBaseWritten = false;
    disk.before = ({ name, path }) => {
      if (name === "link" || (name === "remove" && path.endsWith(".seg"))) seen[name] += 1;
      if (path.endsWith("wal-001fffffffffffff.tmp")) isBaseWritten = name !== "remove";
      else if (name === "write" && isBaseWritten) seen.beside += 1;
    };
    await live(disk, run, segmentBytes, { begun: 0, acknowledged: 0, epoch: 0n });
    expect(seen.link, "rolls").toBeGreaterThan(40_000 / segmentBytes);
    expect(seen.remove, "bases, which drop segments").toBeGreaterThan(5);
    expect(seen.beside, "commits while a base is written").toBeGreaterThan(20);
    report(
      `${run.commands} commands in ${run.states.length - 1} commits and ${operations} disk operations; ${seen.link} segments, ${seen.remove} dropped`,
    );
  });

  test("survives a power cut at each disk operation, and a second one while it recovers from the first", {
    timeout: TIMEOUT_MS,
  }, async () => {
    const prng = createPrng(seed);
    const counts = { cuts: 0, inFlight: 0, kept: 0, doubled: 0 };
    for (const death of deaths) {
      const { disk, promised } = await crashed(run, segmentBytes, death);
      for (const cut of CUTS) {
        const found = disk.powerCut(cut());
        const after = { ...promised };
        const node = await recover(found, run, segmentBytes, after);
        counts.cuts += 1;
        if (promised.begun > promised.acknowledged) counts.inFlight += 1;
        if (after.acknowledged > promised.acknowledged) counts.kept += 1;
        if (!prng.chance(0.4)) continue;
        const second = disk.powerCut(cut());
        const again = { ...promised };
        const next: CrashPoint = {
          operation: 1 + prng.below(found.operations),
          when: prng.pick(WHEN),
        };
        await dies(recover(crashingDisk(second, next), run, segmentBytes, again));
        await recover(second.powerCut(prng.pick(CUTS)()), run, segmentBytes, again);
        counts.doubled += 1;
        await checkNextEpoch(node);
      }
    }
    expect(counts.kept).toBeGreaterThan(100);
    expect(counts.inFlight - counts.kept).toBeGreaterThan(100);
    const { cuts, inFlight, kept, doubled } = counts;
    report(
      `${deaths.length} crashes, ${cuts} power cuts; of ${inFlight} commits in flight ${kept} were kept, the rest left no trace; ${doubled} doubled`,
    );
  });

  test("survives a kill at each disk operation, and a power cut while it recovers from that", {
    timeout: TIMEOUT_MS,
  }, async () => {
    const prng = createPrng(seed);
    const counts = { shown: 0, kills: 0 };
    let operation = 0;
    for (const death of deaths.filter(({ when }) => when === "before")) {
      const { disk, promised } = await crashed(run, segmentBytes, death);
      const recovering = disk.kill();
      operation += 1;
      const { acknowledged } = promised;
      await dies(
        recover(
          crashingDisk(recovering, { operation, when: prng.pick(WHEN) }),
          run,
          segmentBytes,
          promised,
        ),
      );
      // beyond the last: begin again with the first
      if (recovering.operations < operation) operation = 0;
      if (promised.acknowledged > acknowledged) counts.shown += 1;
      await recover(recovering.powerCut(prng.pick(CUTS)()), run, segmentBytes, promised);
      counts.kills += 1;
    }
    report(
      `${counts.kills} kills, each with a power cut in the recovery; ${counts.shown} recovered an unacknowledged commit`,
    );
  });
});

test("a state whose base has several parts survives a power cut at each disk operation", {
  timeout: TIMEOUT_MS,
}, async () => {
  const keys = 4_500;
  const fill = (from: number): OracleCommand => ({
    type: "sequence",
    groups: range(from, from + keys / 3 - 1).map((key) => [{ key: `${key}`, count: 1 }]),
  });
  const one: OracleCommand = { type: "sequence", groups: [[{ key: "1", count: 1 }]] };
  const run = runOf(LIMITS, [fill(1), fill(1 + keys / 3), fill(1 + (2 * keys) / 3), one, one]);
  const segmentBytes = 4_096;
  const { operations } = await wholeRun(run, segmentBytes);
  let inFlight = 0;
  for (const operation of range(1, operations)) {
    const { disk, promised } = await crashed(run, segmentBytes, { operation, when: "before" });
    if (promised.begun > promised.acknowledged) inFlight += 1;
    const found = disk.powerCut(operation % 2 === 0 ? "drops" : createPrng(operation));
    const after = { ...promised };
    await checkNextEpoch(await recover(found, run, segmentBytes, after));
  }
  process.stdout.write(
    `durability, a base of ${Math.ceil(keys / 1_000)} parts: ${operations} crashes, ${inFlight} with a commit in flight\n`,
  );
});

test("a start that cannot write a base fails with TSO_STORAGE", async () => {
  const disk = new FaultyDisk({
    before: ({ name, path }) => {
      if (name === "write" && path.endsWith("wal-001fffffffffffff.tmp")) throw new Error("ENOSPC");
    },
  });
  const restartRepeatedly = async (): Promise<void> => {
    for (let starts = 0; starts < 10; starts++) {
      const create = starts === 0;
      await (await fileDriver({ directory: DIRECTORY, create, segmentBytes: 4_096, disk })).close();
    }
  };
  await expect(restartRepeatedly()).rejects.toMatchObject({ code: "TSO_STORAGE" });
});
