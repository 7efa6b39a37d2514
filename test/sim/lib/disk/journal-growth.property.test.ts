/** A journal whose segments fill up before a slow disk has preallocated the next one. */
import { setImmediate as nextTurn } from "node:timers/promises";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import { isCrash } from "../../../support/disk/crashes.ts";
import {
  contentOf,
  DIRECTORY,
  entriesOn,
  makeJournal,
  range,
  segmentPath,
} from "../../../support/disk/journals.ts";
import { property } from "../../../support/property.ts";

const KIB = 1024;
const SEGMENT_BYTES = 4096 * KIB;
/**
 * The flushes that an append may wait for: one each for the block of zeros in flight, the remaining
 * zeros, the frame and the directory.
 */
const FLUSHES_MAX = 4;

/** Creates a journal on a disk that needs one turn of the event loop for each flush. */
async function createOnSlowDisk(crashAfter = Number.POSITIVE_INFINITY) {
  const disk = new FaultyDisk();
  const journal = await makeJournal(disk, { segmentBytes: SEGMENT_BYTES });
  const crashAt = disk.operations + crashAfter;
  let flushes = 0;
  disk.before = async ({ name, number }) => {
    if (number === crashAt) disk.kill();
    if (name !== "datasync" && name !== "syncDirectory") return;
    await nextTurn();
    flushes += 1;
  };
  const countFlushes = async (work: Promise<unknown>): Promise<number> => {
    const before = flushes;
    await work;
    return flushes - before;
  };
  const segmentLength = () => disk.bytesOf(segmentPath(journal.segment)).length;
  return { disk, journal, countFlushes, segmentLength };
}

async function idle(turns: number): Promise<void> {
  for (let turn = 0; turn < turns; turn++) await nextTurn();
}

const append = fc.record({
  bytes: fc.oneof(fc.nat(4 * KIB), fc.nat(200 * KIB), fc.nat(600 * KIB)),
  roll: fc.constantFrom(false, false, false, true),
  idleTurns: fc.constantFrom(0, 0, 1, 5, 20),
});

property(
  "a frame waits for a few flushes, and survives a power cut, however much is preallocated",
  fc.property(
    fc.array(append, { minLength: 4, maxLength: 10 }),
    fc.integer({ min: 1, max: 100 }),
    fc.nat(),
    async (appends, crashAfter, seed) => {
      const { disk, journal, countFlushes } = await createOnSlowDisk(crashAfter);
      let acknowledged = 1;
      try {
        for (const { bytes, roll, idleTurns } of appends) {
          const written = journal.append(contentOf(acknowledged + 1, { bytes }), { roll });
          expect(await countFlushes(written)).toBeLessThanOrEqual(FLUSHES_MAX);
          acknowledged += 1;
          await idle(idleTurns);
        }
      } catch (error) {
        if (!isCrash(error)) throw error;
      }
      const found = await entriesOn(disk.powerCut(createPrng(seed)));
      expect([range(1, acknowledged), range(1, acknowledged + 1)]).toContainEqual(found);
    },
  ),
  { runs: 60 },
);

test("a burst after a start waits for little preallocation, and soon gets full segments", async () => {
  const { journal, segmentLength } = await createOnSlowDisk();
  const lengths = new Map<number, number>();
  for (const entry of range(2, 30)) {
    await journal.append(contentOf(entry, { bytes: 200 * KIB }));
    lengths.set(journal.segment, segmentLength());
  }
  await journal.close();
  expect(lengths.get(2)).toBeLessThan(1024 * KIB);
  expect(lengths.get(4)).toBe(SEGMENT_BYTES);
});

test("a segment uses all the room that was preallocated in time", async () => {
  const { journal, countFlushes } = await createOnSlowDisk();
  await journal.append(contentOf(2, { bytes: 200 * KIB }));
  await idle(20);
  expect(await countFlushes(journal.append(contentOf(3, { bytes: 200 * KIB })))).toBe(2);
  expect(journal.wouldRoll(SEGMENT_BYTES - 210 * KIB)).toBe(false);
  await journal.close();
});

test("closing does not wait for the rest of the preallocation, and deletes its file", async () => {
  const { disk, journal, countFlushes } = await createOnSlowDisk();
  await journal.append(contentOf(2, { bytes: 200 * KIB }));
  expect(await countFlushes(journal.close())).toBeLessThanOrEqual(1);
  expect(await disk.list(DIRECTORY)).toHaveLength(1);
});
