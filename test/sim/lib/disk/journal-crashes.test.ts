/**
 * The process of a journal dies at each of its disk operations, and the next process again at each
 * operation of the recovery. Acknowledged frames survive, others survive as a whole or not at all,
 * and what a process has read does not change later.
 */
import { describe, expect, test } from "vitest";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import type { Disk } from "../../../../src/lib/disk/disk.ts";
import { hasJournal } from "../../../../src/lib/disk/journal.ts";
import type { Journal } from "../../../../src/lib/disk/journal-writer.ts";
import { FaultyDisk, type Operation, type PowerCut } from "../../../../src/testing/faulty-disk.ts";
import { type CrashPoint, crashingDisk, isCrash } from "../../../support/disk/crashes.ts";
import {
  contentOf,
  DIRECTORY,
  entriesOn,
  filledDisk,
  makeJournal,
  range,
  reopen,
  segmentPath,
} from "../../../support/disk/journals.ts";
import { seedsUpTo } from "../../../support/seeds.ts";

interface Append {
  readonly bytes?: number;
  readonly roll?: boolean;
  /** Releases all segments before the one with this entry. */
  readonly release?: boolean;
}

/** The entries that each process appends, one process after the other. */
type Life = readonly (readonly Append[])[];

const LIFE: Life = [
  [{}, { bytes: 1_500 }, {}, { bytes: 2_000 }, {}], // begins one new segment by itself
  [{}, { roll: true }, { bytes: 700 }, { release: true }, {}, { bytes: 3_000 }],
  [], // opened and closed
  [{ roll: true, release: true }, {}, { bytes: 5_000 }, {}, { release: true }, {}],
];
const ENTRIES = 1 + LIFE.flat().length;

/** How far a run got. */
interface Reached {
  /** The newest entry whose append had returned, and the newest one begun. */
  acknowledged: number;
  begun: number;
}

/** What a complete run showed: the place of each entry, and the oldest segment that counts. */
interface Course {
  readonly segmentOf: Map<number, number>;
  readonly firstSegmentAt: Map<number, number>;
  readonly operations: number;
}

async function live(
  disk: Disk,
  reached: Reached,
  seen: (entry: number, journal: Journal) => void = () => undefined,
): Promise<void> {
  const done = (journal: Journal): void => {
    reached.acknowledged = reached.begun;
    seen(reached.begun, journal);
  };
  for (const [index, appends] of LIFE.entries()) {
    if (index === 0) reached.begun = 1;
    const journal = index === 0 ? await makeJournal(disk) : (await reopen(disk)).journal;
    if (index === 0) done(journal);
    for (const { bytes = 0, roll = false, release = false } of appends) {
      reached.begun += 1;
      const firstSegment = release ? journal.segment + (roll ? 1 : 0) : undefined;
      await journal.append(contentOf(reached.begun, { bytes }), { roll, firstSegment });
      done(journal);
    }
    await journal.close();
  }
}

async function wholeCourse(): Promise<Course> {
  const disk = new FaultyDisk();
  const segmentOf = new Map<number, number>();
  const firstSegmentAt = new Map<number, number>();
  await live(disk, { acknowledged: 0, begun: 0 }, (entry, journal) => {
    segmentOf.set(entry, journal.segment);
    firstSegmentAt.set(entry, journal.firstSegment);
  });
  return { segmentOf, firstSegmentAt, operations: disk.operations };
}

/** The disk after a run that dies in this way, and how far the run got. */
async function crashed(
  death: CrashPoint,
): Promise<{ readonly disk: FaultyDisk; readonly reached: Reached }> {
  const disk = new FaultyDisk();
  const reached = { acknowledged: 0, begun: 0 };
  await dies(live(crashingDisk(disk, death), reached));
  return { disk, reached };
}

async function dies(work: Promise<unknown>): Promise<void> {
  await work.catch((error: unknown) => {
    if (!isCrash(error)) throw error;
  });
}

/**
 * Starts as every user of a journal does.
 * @returns the entries found; none if the journal had to be created
 */
async function start(disk: Disk): Promise<readonly number[]> {
  if (await hasJournal({ disk, directory: DIRECTORY })) return entriesOn(disk);
  await (await makeJournal(disk)).close();
  return [];
}

/**
 * What the next process must find: every entry from the oldest segment that counts, none lost and
 * none invented.
 */
async function check(
  disk: FaultyDisk,
  reached: Reached,
  { segmentOf, firstSegmentAt }: Course,
): Promise<number> {
  const entries = await start(disk);
  const newest = entries.at(-1) ?? 0;
  if (newest === 0) expect(reached.acknowledged).toBe(0);
  if (newest === 0) return 0;
  expect(newest).toBeGreaterThanOrEqual(reached.acknowledged);
  expect(newest).toBeLessThanOrEqual(reached.begun);
  const firstSegment = firstSegmentAt.get(newest) ?? 0;
  const oldest = range(1, newest).find((entry) => (segmentOf.get(entry) ?? 0) >= firstSegment);
  expect(entries).toEqual(range(oldest ?? 0, newest));
  return newest;
}

/** The journal works afterwards. */
async function checkUsable(disk: FaultyDisk): Promise<void> {
  const { journal, entries } = await reopen(disk);
  const next = (entries.at(-1) ?? 0) + 1;
  await journal.append(contentOf(next, { bytes: 1_000 }));
  await journal.append(contentOf(next + 1), { roll: true });
  await journal.close();
  expect((await entriesOn(disk.powerCut("drops"))).at(-1)).toBe(next + 1);
}

const TEARS = 6;
/** The same power cut each time. */
const CUTS: readonly (() => PowerCut)[] = [
  () => "drops",
  () => "keeps",
  ...seedsUpTo(TEARS).map((seed) => () => createPrng(seed)),
];
const WHEN: readonly [CrashPoint["when"], CrashPoint["when"]] = ["before", "after"];

// Thousands of runs and recoveries; only a hang exceeds this limit.
describe("a process that dies at each operation", { timeout: 120_000 }, async () => {
  const course = await wholeCourse();
  const deaths = range(1, course.operations).flatMap((operation) =>
    WHEN.map((when) => ({ operation, when })),
  );

  test("the workload covers the cases that the crash tests need", () => {
    expect(course.segmentOf.size).toBe(ENTRIES);
    expect(new Set(course.firstSegmentAt.values()).size).toBe(4);
    expect(course.operations).toBeGreaterThan(100);
  });

  test("by a power cut that drops, keeps or tears unflushed writes", async () => {
    const fates = { lost: 0, kept: 0 };
    for (const death of deaths) {
      const { disk, reached } = await crashed(death);
      for (const cut of CUTS) {
        const found = disk.powerCut(cut());
        const newest = await check(found, reached, course);
        if (newest > 0) await checkUsable(found);
        if (reached.begun > reached.acknowledged) {
          fates[newest === reached.begun ? "kept" : "lost"] += 1;
        }
      }
    }
    expect(fates.lost).toBeGreaterThan(100);
    expect(fates.kept).toBeGreaterThan(100);
  });

  test("by a kill, and what the next process has read survives an immediate power cut", async () => {
    for (const death of deaths) {
      const { disk, reached } = await crashed(death);
      const found = disk.kill();
      const shown = await check(found, reached, course);
      if (shown === 0) continue;
      for (const cut of CUTS) {
        expect(
          await check(found.powerCut(cut()), { ...reached, acknowledged: shown }, course),
        ).toBe(shown);
      }
    }
  });

  test("and the next process dies at each operation of its recovery", async () => {
    const prng = createPrng(5);
    const draw = (): PowerCut =>
      prng.pick<PowerCut>([
        "drops",
        "keeps",
        createPrng(prng.below(1_000_000)),
        createPrng(prng.below(1_000_000)),
      ]);
    let recoveries = 0;
    for (const death of deaths) {
      const { disk, reached } = await crashed(death);
      for (let operation = 1, died = true; died; operation++) {
        const recovering = disk.powerCut(draw());
        await dies(start(crashingDisk(recovering, { operation, when: prng.pick(WHEN) })));
        died = recovering.operations >= operation;
        await check(
          prng.chance(0.3) ? recovering.kill() : recovering.powerCut(draw()),
          reached,
          course,
        );
        recoveries += 1;
      }
    }
    process.stdout.write(
      `journal: ${deaths.length} crashes, ${recoveries} crashes of the recovery after one\n`,
    );
  });

  test("by a kill, and the next process by a power cut at each operation of its recovery", async () => {
    const prng = createPrng(6);
    for (const death of deaths) {
      for (let operation = 1, died = true; died; operation++) {
        const { disk, reached } = await crashed(death);
        const recovering = disk.kill();
        await dies(start(crashingDisk(recovering, { operation, when: prng.pick(WHEN) })));
        died = recovering.operations >= operation;
        await check(
          recovering.powerCut(
            prng.pick<PowerCut>(["drops", "keeps", createPrng(prng.below(1_000_000))]),
          ),
          reached,
          course,
        );
      }
    }
  });
});

describe("the newest frame is written again before a caller relies on it", () => {
  test("a frame replayed after a kill between write and flush survives a power cut", async () => {
    const disk = await filledDisk(new FaultyDisk(), 2);
    const { journal } = await reopen(disk);
    disk.before = ({ name }) => {
      if (name === "datasync") disk.kill();
    };
    await dies(journal.append(contentOf(3)));
    const killed = disk.kill();
    const { entries } = await reopen(killed);
    expect(entries).toEqual([1, 2, 3]);
    expect(await entriesOn(killed.powerCut("drops"))).toEqual([1, 2, 3]);
  });

  test("a frame replayed after a failed flush survives a power cut", async () => {
    const disk = await filledDisk(new FaultyDisk(), 2);
    const { journal } = await reopen(disk);
    disk.before = ({ name }) => {
      if (name === "datasync") throw new Error("EIO");
    };
    await expect(journal.append(contentOf(3))).rejects.toThrow("EIO");
    const exited = disk.kill();
    const { entries } = await reopen(exited);
    expect(entries).toEqual([1, 2, 3]);
    expect(await entriesOn(exited.powerCut("drops"))).toEqual([1, 2, 3]);
  });

  test("and obsolete segments are deleted only afterwards", async () => {
    const disk = await filledDisk(new FaultyDisk(), 2);
    const { journal } = await reopen(disk);
    disk.before = ({ name }) => {
      if (name === "datasync") disk.kill();
    };
    await dies(journal.append(contentOf(3), { firstSegment: journal.segment }));
    const killed = disk.kill();
    killed.before = ({ name }) => {
      if (name === "link") killed.kill();
    };
    await dies(reopen(killed));
    for (const cut of CUTS) {
      expect(await entriesOn(killed.powerCut(cut())), String(cut)).toContain(2);
    }
  });

  test("and a segment's name that a kill left unsynced is made durable before the next one", async () => {
    const disk = await filledDisk(new FaultyDisk(), 2);
    const { journal } = await reopen(disk);
    const killedAt = (victim: FaultyDisk, operation: Operation["name"]): void => {
      let links = 0;
      victim.before = ({ name }) => {
        if (name === "link") links += 1;
        if (name === operation && links > 0) victim.kill();
      };
    };
    killedAt(disk, "syncDirectory");
    await dies(journal.append(contentOf(3), { roll: true }));
    const killed = disk.kill();
    killedAt(killed, "syncDirectory");
    await dies(reopen(killed));
    for (let seed = 0; seed < 20; seed++) {
      expect([2, 3]).toContain((await entriesOn(killed.powerCut(createPrng(seed)))).at(-1));
    }
  });

  test("obsolete segments can be deleted, and return after a power cut, in any order", async () => {
    for (let seed = 0; seed < 50; seed++) {
      const disk = await filledDisk(new FaultyDisk(), 30);
      const { journal } = await reopen(disk);
      await journal.append(contentOf(31), { roll: true, firstSegment: journal.segment + 1 });
      const first = journal.firstSegment;
      const last = journal.segment;
      const cut = disk.powerCut(createPrng(seed));
      expect(await entriesOn(cut)).toEqual([31]);
      expect(await cut.list(DIRECTORY)).toEqual(
        [first, last + 1].map((number) => segmentPath(number).slice(DIRECTORY.length + 1)),
      );
    }
  });
});
