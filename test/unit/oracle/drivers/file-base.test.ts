/** The whole state is written into a new segment while commits continue. */
import { beforeEach, describe, expect, test } from "vitest";
import type { Epoch } from "../../../../src/lib/base/epoch.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { createJournal } from "../../../../src/lib/disk/journal.ts";
import type { ConsensusDriver } from "../../../../src/oracle/driver.ts";
import { fileDriver } from "../../../../src/oracle/drivers/file.ts";
import { BaseWriter } from "../../../../src/oracle/drivers/file-base.ts";
import { frameOf } from "../../../../src/oracle/drivers/file-ops.ts";
import type { OracleCommand } from "../../../../src/oracle/rules/command.ts";
import { resolveLimits } from "../../../../src/oracle/rules/limits.ts";
import { type CapturedState, OracleTables } from "../../../../src/oracle/rules/state.ts";
import { FaultyDisk, type Operation } from "../../../../src/testing/faulty-disk.ts";
import { range } from "../../../support/disk/journals.ts";
import { printView } from "../../../support/oracle/oracle-runs.ts";

const DIRECTORY = "/data";
const NOW = 1_700_000_000_000;
const KEYS = 3_000;

const grant = (...keys: readonly string[]): OracleCommand => ({
  type: "sequence",
  groups: keys.map((key) => [{ key, count: 1 }]),
});

let disk: FaultyDisk;
let driver: ConsensusDriver;
let leader: Epoch;
const warnings: string[] = [];
beforeEach(async () => {
  disk = new FaultyDisk();
  warnings.splice(0);
  ({ driver, leader } = await start(disk, { create: true }));
  await driver.submit({
    type: "take-over",
    epoch: leader,
    now: NOW,
    failoverAdvanceMs: 100,
    maxClockJumpMs: 86_400_000,
    limits: resolveLimits({ maxKeys: 20_000 }),
  });
  for (const from of [0, 1_000, 2_000]) {
    await driver.submit(grant(...range(from + 1, from + KEYS / 3).map(String)));
  }
});

async function start(on: FaultyDisk, { create = false } = {}) {
  const opened = await fileDriver({
    directory: DIRECTORY,
    create,
    segmentBytes: 8_192,
    disk: on,
    logger: { ...silentLogger, warn: ({ event }) => warnings.push(`${event}`) },
  });
  const { value } = await opened.leadership()[Symbol.asyncIterator]().next();
  if (value?.role !== "leader") throw new Error("the driver must lead once it is open");
  return { driver: opened, leader: value.epoch };
}

/** Whether the operation belongs to the segment that is written beside the journal. */
const isBeside = ({ path }: Operation): boolean => path.endsWith("wal-001fffffffffffff.tmp");

/** Commits until a base is begun, whose `nth` operation of this name then waits. */
async function stalledBase(name: Operation["name"], nth: number): Promise<{ release(): void }> {
  const reached = Promise.withResolvers<void>();
  const released = Promise.withResolvers<void>();
  let isBegun = false;
  let count = 0; // an earlier base may be at its end
  disk.before = async (operation) => {
    if (!isBeside(operation)) return;
    isBegun ||= operation.name === "create";
    if (!isBegun || operation.name !== name) return;
    count += 1;
    if (count !== nth) return;
    reached.resolve();
    await released.promise;
  };
  let isReached = false;
  void reached.promise.then(() => {
    isReached = true;
  });
  for (let turn = 0; !isReached && turn < 500; turn++) await driver.submit(grant("1"));
  expect(isReached, "a base is written").toBe(true);
  return { release: () => released.resolve() };
}

/** Commits until the journal has switched to the base that is being written. */
async function finishBase(): Promise<void> {
  const isThere = async (): Promise<boolean> =>
    (await disk.list(DIRECTORY)).some((file) => file.includes("001fffffffffffff"));
  while (await isThere()) await driver.submit(grant("1"));
}

/** The next process has the whole state after a power cut. */
async function expectAllThere(): Promise<void> {
  const shown = printView(driver.view());
  const { driver: next } = await start(disk.powerCut("drops"));
  await next.submit(grant()); // reads the state
  expect(printView(next.view()) === shown, "the state is that before the power cut").toBe(true);
}

/** Commits of every kind, whose changes the base has captured already, or not. */
async function change(): Promise<void> {
  const ttl = { epoch: leader, now: NOW + 5, holderEpoch: 1n, ttlMs: 10_000 };
  for (let turn = 0; turn < 30; turn++) {
    await driver.submit(grant("1", "2999", `new ${turn}`));
    await driver.submit({ type: "lease-acquire", ...ttl, holder: Uint8Array.of(turn) });
  }
  const [first] = driver.view().leases();
  await driver.submit({ type: "lease-release", epoch: leader, now: NOW + 6, id: first?.id ?? 0 });
}

describe("while the base is written", () => {
  test.each<readonly [Operation["name"], number]>([
    ["create", 1],
    ["write", 1],
    ["write", 3],
    ["datasync", 4],
  ])("commits continue, and none is lost: %s %d", async (name, nth) => {
    const base = await stalledBase(name, nth);
    await change();
    expect(driver.view().leaseCount).toBe(29);
    base.release();
    await driver.close();
    await expectAllThere();
  });

  test("and the journal continues in it", async () => {
    const base = await stalledBase("write", 2);
    await change();
    base.release();
    await finishBase();
    await change();
    expect((await disk.list(DIRECTORY)).length).toBeLessThan(8);
    await expectAllThere();
  });

  test("a session keeps the response to each of its requests", async () => {
    const stamp = { epoch: leader, now: NOW };
    const settings = { maxClaims: 10, retentionMs: 0, maxSessions: 1 };
    await driver.submit({ type: "claim-settings", ...stamp, settings });
    await driver.submit({ type: "session-open", ...stamp });
    const [id = 0] = new Map(driver.view().claims?.sessions()).keys();
    const serials = [1, 2, 3];

    const base = await stalledBase("write", 2);
    const blocks = [{ key: "orders", count: 1 }];
    for (const serial of serials) {
      const request = { type: "session", id, serial, done: 0, blocks } as const;
      await driver.submit({ type: "claim-blocks", ...stamp, requests: [request] });
    }
    base.release();
    await finishBase();
    await driver.close();

    const { driver: next } = await start(disk.powerCut("drops"));
    await next.submit(grant()); // reads the state
    const kept = serials.filter((serial) => next.view().claims?.answer(id, serial) !== undefined);
    expect(kept).toEqual(serials);
  });

  test("a server that stops abandons the base, and leaves no file behind", async () => {
    const base = await stalledBase("write", 2);
    const closed = driver.close();
    base.release();
    await closed;
    const names = await disk.list(DIRECTORY);
    expect(names.filter((name) => name.includes("1fffffffffffff"))).toEqual([]);
    await expectAllThere();
  });
});

test("a base that cannot be written is logged, and written later", async () => {
  let failures = 0;
  let isRemovable = true;
  disk.before = (operation) => {
    if (isBeside(operation) && operation.name === "remove" && !isRemovable) {
      isRemovable = true;
      throw new Error("EIO");
    }
    if (!isBeside(operation) || operation.name !== "write" || failures === 3) return;
    failures += 1;
    isRemovable = failures !== 1; // the file that the first attempt leaves, immediately
    throw Object.assign(new Error("ENOSPC"), { code: "ENOSPC" });
  };
  for (let turn = 0; turn < 500; turn++) await driver.submit(grant("1", `${turn}`));
  expect(warnings).toEqual(["compaction-failed", "compaction-failed", "compaction-failed"]);
  expect((await disk.list(DIRECTORY)).length).toBeLessThan(40);
  await expectAllThere();
});

test("claims, which only grow, are seldom written again, and segments stay few", async () => {
  const settings = { maxClaims: 100_000, retentionMs: 0, maxSessions: 1 };
  await driver.submit({ type: "claim-settings", epoch: leader, now: NOW, settings });
  let most = 0;
  let bases = 0;
  disk.before = (operation) => {
    if (isBeside(operation) && operation.name === "create") bases += 1;
  };
  for (let turn = 0; turn < 600; turn++) {
    const requests = range(30 * turn, 30 * turn + 30).map((order) => ({
      type: "claim" as const,
      blocks: [{ key: "1", count: 1 }],
      name: `order-${order}-of-the-customer`,
    }));
    await driver.submit({ type: "claim-blocks", epoch: leader, now: NOW, requests });
    most = Math.max(most, (await disk.list(DIRECTORY)).length);
  }
  expect(driver.view().claims?.count).toBeGreaterThan(17_000);
  expect(bases).toBeLessThan(6);
  expect(most).toBeLessThan(60);
  await expectAllThere();
});

test.each([
  ["the old segments", Number.POSITIVE_INFINITY],
  ["one old segment", 1],
])("commits continue if %s cannot be deleted, and so does the next process", async (_, most) => {
  const kept = new Set<string>();
  disk.before = ({ name, path }) => {
    if (name !== "remove" || !path.endsWith(".seg")) return;
    if (kept.size < most) kept.add(path);
    if (kept.has(path)) throw new Error("EACCES");
  };
  for (let turn = 0; warnings.length === 0 && turn < 500; turn++) await driver.submit(grant("1"));
  expect(warnings).toEqual(["segments-kept"]);
  await change();
  await expectAllThere();
});

test("an old segment that could not be deleted once is deleted after the next base", async () => {
  let refused: string | undefined;
  disk.before = ({ name, path }) => {
    if (name !== "remove" || !path.endsWith(".seg") || refused !== undefined) return;
    refused = path;
    throw new Error("EBUSY");
  };
  const isThere = async (): Promise<boolean> =>
    refused === undefined || (await disk.list(DIRECTORY)).some((name) => refused?.endsWith(name));
  for (let turn = 0; (await isThere()) && turn < 1_000; turn++) await driver.submit(grant("1"));
  expect(await isThere()).toBe(false);
  expect(warnings).toEqual(["segments-kept"]);
  await expectAllThere();
});

test("a base that cannot be begun does not keep its copy of the state", async () => {
  let isReleased = false;
  class Tables extends OracleTables {
    override captureInOctets(): CapturedState {
      const state = super.captureInOctets();
      return Object.assign(state, {
        release: () => {
          isReleased = true;
        },
      });
    }
  }
  const image = { opens: 1 };
  const place = { disk: new FaultyDisk(), directory: DIRECTORY, segmentBytes: 8_192 };
  const journal = await createJournal(place, frameOf(image, []));
  place.disk.before = ({ name }) => {
    if (name === "create") throw new Error("ENOSPC");
  };
  const writer = new BaseWriter(journal, image, new Tables());
  const surroundings = {
    exclusively: (work: () => Promise<void>) => work(),
    onSegmentsKept: () => undefined,
  };
  await expect(writer.write(surroundings)).rejects.toThrow("ENOSPC");
  expect(isReleased).toBe(true);
  await journal.close();
});

test("the commit after a base finds room in it, however much was changed concurrently", async () => {
  const image = { opens: 1 };
  const place = { disk: new FaultyDisk(), directory: DIRECTORY, segmentBytes: 8_192 };
  const journal = await createJournal(place, frameOf(image, []));
  const writer = new BaseWriter(journal, image, new OracleTables());
  writer.addCommitted(
    range(1, KEYS).map((key) => ({ type: "sequence", key: `${key}`, first: 0n, next: 1n })),
  );
  const bytes = await writer.write({
    exclusively: (work) => work(),
    onSegmentsKept: () => undefined,
  });
  expect(bytes).toBeGreaterThan(2 * place.segmentBytes);
  expect(journal.wouldRoll(place.segmentBytes / 4)).toBe(false);
  await journal.close();
});

async function takeSequences(): Promise<void> {
  for (let from = KEYS; from <= 10_000; from += 1_000) {
    await driver.submit(grant(...range(from + 1, from + 1_000).map(String)));
  }
}

async function takeClaims(): Promise<void> {
  const settings = { maxClaims: 20_000, retentionMs: 0, maxSessions: 10 };
  await driver.submit({ type: "claim-settings", epoch: leader, now: NOW, settings });
  const blocks = [{ key: "1", count: 1 }];
  for (let from = 0; from < 10_000; from += 1_000) {
    await driver.submit({
      type: "claim-blocks",
      epoch: leader,
      now: NOW,
      requests: range(1, 1_000).map((at) => ({ type: "claim", name: `${from + at}`, blocks })),
    });
  }
}

test.each([
  ["sequences", takeSequences],
  ["claims", takeClaims],
])("after a start, too, many %s are written while commits continue", async (_, take) => {
  await take();
  await driver.close();
  for (let restart = 0; restart < 5; restart++) await (await start(disk)).driver.close();
  const reached = Promise.withResolvers<void>();
  const released = Promise.withResolvers<void>();
  disk.before = (operation) => {
    if (!isBeside(operation)) return;
    reached.resolve();
    return released.promise;
  };
  ({ driver } = await start(disk));
  for (const turn of range(1, 5)) await driver.submit(grant(`${turn}`));
  await reached.promise;
  released.resolve();
  await driver.close();
  await expectAllThere();
});
