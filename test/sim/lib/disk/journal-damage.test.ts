/**
 * Which damage the journal refuses, and which it treats as a torn write
 * (`docs/internals/storage.md`). An acknowledged record must never be lost unnoticed.
 */
import { crc32 } from "node:zlib";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import { isErrno } from "../../../../src/lib/disk/disk.ts";
import {
  decodeFrameHead,
  encodeFrame,
  type Frame,
  SECTOR,
} from "../../../../src/lib/disk/frame.ts";
import { createJournal, hasJournal } from "../../../../src/lib/disk/journal.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import {
  contentOf,
  DIRECTORY,
  entriesOn,
  filledDisk,
  makeJournal,
  range,
  refusalOf,
  reopen,
  SEGMENT_BYTES,
  segmentPath,
} from "../../../support/disk/journals.ts";
import { property } from "../../../support/property.ts";

/**
 * Entries of one sector each: segments 1 and 2 are full, and segment 3 has the entries 15 to 18.
 */
const ENTRIES = 18;
const CUT_OFF = `the file is truncated: it was created with ${SEGMENT_BYTES} bytes`;
const DAMAGE_REMEDY = /^TSO_STORAGE: (\/data[^ ]*) at byte (\d+): (.*)\. Nothing was changed\. /;

interface Refusal {
  readonly path: string;
  readonly offset: number;
  readonly what: string;
}

describe("refused with file and offset, without writing anything:", () => {
  test("a bad header, in the newest segment", async () => {
    await expectDamage((disk) => flip(disk, 3, 30), {
      ...at(3, 0),
      what: "the segment header is damaged, or the file is not a segment",
    });
  });

  test("a bad header, in an older segment", async () => {
    await expectDamage((disk) => flip(disk, 1, 30), {
      ...at(1, 0),
      what: "the segment header is damaged, or the file is not a segment",
    });
  });

  test("a segment that is missing in the middle", async () => {
    await expectDamage((disk) => disk.remove(segmentPath(2)), {
      ...directory,
      what: "segment wal-0000000000000002.seg is missing",
    });
  });

  test("a missing segment that is the oldest one needed", async () => {
    await expectDamage((disk) => disk.remove(segmentPath(1)), {
      ...directory,
      what: "segment wal-0000000000000001.seg is missing",
    });
  });

  test("a flipped bit in the middle of the newest segment", async () => {
    await expectDamage((disk) => flip(disk, 3, 2 * SECTOR + 100), {
      ...at(3, 2 * SECTOR),
      what: "frame 16 is unreadable, but the later frame 17 records that it was durable",
    });
  });

  test("a flipped bit in the head of a frame in the middle of the newest segment", async () => {
    await expectDamage((disk) => flip(disk, 3, 2 * SECTOR + 30), {
      ...at(3, 2 * SECTOR),
      what: "frame 16 is unreadable, but the later frame 17 records that it was durable",
    });
  });

  test("a flipped bit in the tail frame", async () => {
    await expectDamage((disk) => flip(disk, 3, 4 * SECTOR + 100), {
      ...at(3, 4 * SECTOR),
      what: "frame 18 was written completely, but its checksum is wrong",
    });
  });

  test("a flipped bit in the head of the tail frame", async () => {
    await expectDamage((disk) => flip(disk, 3, 4 * SECTOR + 30), {
      ...at(3, 4 * SECTOR),
      what: "found data that is not the start of a frame",
    });
  });

  test("a whole frame that is missing from the middle of the newest segment", async () => {
    await expectDamage((disk) => disk.bytesOf(segmentPath(3)).fill(0, 2 * SECTOR, 3 * SECTOR), {
      ...at(3, 2 * SECTOR),
      what: "frame 16 is unreadable, but the later frame 17 records that it was durable",
    });
  });

  test("a duplicated frame", async () => {
    await expectDamage(
      (disk) => disk.bytesOf(segmentPath(3)).copyWithin(5 * SECTOR, 4 * SECTOR, 5 * SECTOR),
      {
        ...at(3, 5 * SECTOR),
        what: "expected frame 19, but found frame 18",
      },
    );
  });

  test("a frame replaced by another, with correct checksums", async () => {
    await expectDamage(
      (disk) =>
        exchange(disk, 2 * SECTOR, (frame) => ({
          ...frame,
          ...contentOf(frame.seq, { opens: 7 }),
        })),
      {
        ...at(3, 3 * SECTOR),
        what: "frame 17 is unreadable, but the later frame 18 records that it was durable",
      },
    );
  });

  test("a frame with a wrong number, with correct checksums", async () => {
    await expectDamage(
      (disk) => exchange(disk, 4 * SECTOR, (frame) => ({ ...frame, seq: 25, ...contentOf(25) })),
      {
        ...at(3, 4 * SECTOR),
        what: "expected frame 18, but found frame 25",
      },
    );
  });

  test("other bytes after the last frame", async () => {
    await expectDamage((disk) => disk.bytesOf(segmentPath(3)).fill(1, 5 * SECTOR, 5 * SECTOR + 1), {
      ...at(3, 5 * SECTOR),
      what: "found data that is not the start of a frame",
    });
  });

  test("a newest segment without its first frame", async () => {
    await expectDamage((disk) => disk.bytesOf(segmentPath(3)).fill(0, SECTOR), {
      ...at(3, SECTOR),
      what: "the first frame is missing, although it was durable before the segment was published",
    });
  });

  test.each([
    ["the body", 100],
    ["the head", 30],
  ])("a flipped bit in an older segment, in %s of a frame", async (_, offset) => {
    await expectDamage((disk) => flip(disk, 1, 3 * SECTOR + offset), {
      ...at(1, 3 * SECTOR),
      what: "frame 3 was durable, but is unreadable",
    });
  });

  test("a frame that is missing from the end of an older segment", async () => {
    await expectDamage((disk) => disk.bytesOf(segmentPath(2)).fill(0, 7 * SECTOR), {
      ...at(2, 7 * SECTOR),
      what: "frame 14 was durable, but is unreadable",
    });
  });

  test("an older segment that was cut off", async () => {
    await expectDamage((disk) => disk.truncate(segmentPath(1), 4 * SECTOR), {
      ...at(1, 4 * SECTOR),
      what: CUT_OFF,
    });
  });

  test.each([0, 100, SECTOR - 1])("a segment cut to %i bytes", async (length) => {
    await expectDamage((disk) => disk.truncate(segmentPath(3), length), {
      ...at(3, 0),
      what: "the segment header is damaged, or the file is not a segment",
    });
  });

  test.each([
    ["in the middle of its newest frame", 7 * SECTOR],
    ["between two frames", 5 * SECTOR],
    ["behind its newest frame", SEGMENT_BYTES - 1],
  ])("a newest segment cut off %s", async (_, length) => {
    const disk = await filledDisk(new FaultyDisk(), ENTRIES);
    const { journal } = await reopen(disk);
    for (const entry of [19, 20, 21]) await journal.append(contentOf(entry));
    await journal.append(contentOf(22, { bytes: 2 * SECTOR }));
    await journal.close();
    disk.truncate(segmentPath(4), length);
    expect(refusal(await refusalOf(reopen(disk)))).toEqual({ ...at(4, length), what: CUT_OFF });
  });

  test("a segment of another directory", async () => {
    const other = await filledDisk(new FaultyDisk(), ENTRIES);
    await expectDamage((disk) => disk.bytesOf(segmentPath(2)).set(other.bytesOf(segmentPath(2))), {
      ...at(2, 0),
      what: "the segment belongs to another data directory",
    });
  });

  test("a newest segment of another directory", async () => {
    const other = await filledDisk(new FaultyDisk(), ENTRIES);
    await expectDamage((disk) => disk.bytesOf(segmentPath(3)).set(other.bytesOf(segmentPath(3))), {
      ...at(1, 0),
      what: "the segment belongs to another data directory",
    });
  });

  test("an earlier copy of a segment of this directory", async () => {
    const past = await filledDisk(new FaultyDisk(), 7);
    const one = past.powerCut("keeps");
    const two = past.powerCut("keeps");
    for (const disk of [one, two]) {
      const { journal } = await reopen(disk);
      await journal.append(contentOf(8, { bytes: disk === one ? 1 : 2 }));
      await journal.append(contentOf(9), { roll: true });
      await journal.close();
    }
    two.bytesOf(segmentPath(3)).set(one.bytesOf(segmentPath(3)));
    expect(refusal(await refusalOf(reopen(two)))).toEqual({
      ...at(2, 3 * SECTOR),
      what: "segment wal-0000000000000003.seg does not continue this segment's history",
    });
  });

  test("a segment under another name", async () => {
    await expectDamage(
      async (disk) => {
        await disk.link(segmentPath(3), segmentPath(4));
        await disk.remove(segmentPath(3));
      },
      { ...at(4, 0), what: "the file contains segment 3, which does not match its name" },
    );
  });

  test("an older segment under another name", async () => {
    await expectDamage(
      async (disk) => {
        await disk.remove(segmentPath(2));
        await disk.link(segmentPath(1), segmentPath(2));
      },
      { ...at(2, 0), what: "the file contains segment 1, which does not match its name" },
    );
  });

  test("a disk that cannot read a segment", async () => {
    const disk = await filledDisk(new FaultyDisk(), ENTRIES);
    disk.before = ({ name, path }) => {
      if (name === "read" && path === segmentPath(2)) {
        throw Object.assign(new Error(`EIO: ${path}`), { code: "EIO" });
      }
    };
    const failure = await refusalOf(reopen(disk));
    expect(failure).toMatchObject({
      code: "TSO_STORAGE",
      message: `TSO_STORAGE: the disk under /data failed: EIO: ${segmentPath(2)}`,
    });
    expect(isErrno(failure.cause, "EIO")).toBe(true);
  });
});

describe("files in another format:", () => {
  test("a newer format is reported with its number", async () => {
    const disk = await filledDisk(new FaultyDisk(), ENTRIES);
    const header = disk.bytesOf(segmentPath(3));
    const view = new DataView(header.buffer, header.byteOffset);
    view.setUint16(8, 2, true);
    view.setUint32(4, crc32(header.subarray(8, SECTOR)), true);
    expect(await refusalOf(reopen(disk))).toMatchObject({
      code: "TSO_WRONG_FORMAT",
      message: `TSO_WRONG_FORMAT: ${segmentPath(3)} has format 2, and this release reads up to 1`,
    });
  });

  test.each(["data.json", "wal-1.seg", "wal-000000000000000G.seg", "wal-0000000000000001.seg.bak"])(
    "a foreign file is refused: %s",
    async (name) => {
      const disk = await filledDisk(new FaultyDisk(), 1);
      await disk.create(`${DIRECTORY}/${name}`);
      const refused = {
        code: "TSO_WRONG_FORMAT",
        message: expect.stringContaining(`${DIRECTORY}/${name} is an unexpected file`),
      };
      expect(await refusalOf(reopen(disk))).toMatchObject(refused);
      expect(await refusalOf(hasJournal({ disk, directory: DIRECTORY }))).toMatchObject(refused);
      expect(await refusalOf(makeJournal(disk))).toMatchObject(refused);
    },
  );

  test("the lock file of macOS is allowed", async () => {
    const disk = await filledDisk(new FaultyDisk(), 1);
    await disk.create(`${DIRECTORY}/LOCK`);
    expect(await entriesOn(disk)).toEqual([1]);
  });
});

describe("torn writes are discarded, and reported only through `torn`:", () => {
  test.each(range(0, 3))("a last frame of four sectors without sector %i", async (missing) => {
    const disk = await filledDisk(new FaultyDisk(), 2);
    const { journal } = await reopen(disk);
    await journal.append(contentOf(3, { bytes: 3 * SECTOR }));
    await journal.close();
    const from = (2 + missing) * SECTOR;
    disk.bytesOf(segmentPath(2)).fill(0, from, from + SECTOR);
    const { journal: next, entries } = await reopen(disk);
    expect({ entries, torn: next.torn }).toEqual({ entries: [1, 2], torn: true });
    await next.append(contentOf(3));
    await next.close();
    expect(await entriesOn(disk), "and what was cut is never met again").toEqual([1, 2, 3]);
  });

  test("a clean end is not torn, even at the end of the file", async () => {
    for (const entries of [5, 7, 14]) {
      const { journal } = await reopen(await filledDisk(new FaultyDisk(), entries));
      expect(journal.torn).toBe(false);
    }
  });

  test("a damaged frame with a payload of zeros is refused, and does not count as torn", async () => {
    const disk = new FaultyDisk();
    const zeros = { meta: new Uint8Array(2 * SECTOR), ops: [new Uint8Array(5 * SECTOR)] };
    const journal = await createJournal(
      { disk, directory: DIRECTORY, segmentBytes: 8 * SEGMENT_BYTES },
      zeros,
    );
    await journal.append(zeros);
    await journal.close();
    // Corrupt the only non-zero byte of the last sector. This must not look like a torn write.
    const bytes = disk.bytesOf(segmentPath(1));
    const last = bytes.findLastIndex((byte) => byte !== 0);
    expect(last).toBeGreaterThan(9 * SECTOR);
    bytes[last] = (bytes[last] ?? 0) ^ 0xff;
    expect(refusal(await refusalOf(reopen(disk)))).toEqual({
      ...at(1, 9 * SECTOR + 0),
      what: "frame 2 was written completely, but its checksum is wrong",
    });
  });
});

test("frames of another journal inside a payload are not taken for frames", async () => {
  const other = await filledDisk(new FaultyDisk(), ENTRIES);
  const disk = await filledDisk(new FaultyDisk(), 5);
  const { journal } = await reopen(disk);
  // The embedded frames are sector-aligned, and numbered higher than the frame that contains them.
  // If recovery accepted them, it would conclude that the containing frame was durable.
  const theirs = other.bytesOf(segmentPath(3)).slice(SECTOR, 4 * SECTOR);
  const before = new Uint8Array(SECTOR - (80 + 1 + 4 + 4)).fill(1);
  await journal.append({ meta: new Uint8Array(0), ops: [before, theirs] });
  await journal.close();
  const bytes = disk.bytesOf(segmentPath(2));
  expect(bytes.slice(3 * SECTOR, 6 * SECTOR)).toEqual(theirs);
  bytes.fill(0, 2 * SECTOR, 3 * SECTOR); // its first sector was never written
  const { journal: next, entries } = await reopen(disk);
  expect({ entries, torn: next.torn }).toEqual({ entries: range(1, 5), torn: true });
});

// Twelve thousand recoveries; only a hang exceeds this limit.
test("one flipped bit anywhere in the needed segments is refused, or makes no difference", {
  timeout: 60_000,
}, async () => {
  const prng = createPrng(1);
  const disk = await filledDisk(new FaultyDisk(), 9);
  const { journal } = await reopen(disk);
  await journal.append(contentOf(10, { bytes: 1_000 }));
  await journal.close();
  const counts = { refused: 0, harmless: 0 };
  for (const segment of [1, 2, 3]) {
    for (let offset = 0; offset < SEGMENT_BYTES; offset++) {
      const rotten = disk.powerCut("keeps");
      flip(rotten, segment, offset, prng.below(8));
      const found = await entriesOn(rotten).catch((error: unknown) => error);
      if (Array.isArray(found)) {
        expect(found, `segment ${segment}, byte ${offset}`).toEqual(range(1, 10));
      } else {
        expect(refusal(found).path, `segment ${segment}, byte ${offset}`).toBe(
          segmentPath(segment),
        );
      }
      counts[Array.isArray(found) ? "harmless" : "refused"] += 1;
    }
  }
  expect(counts.refused).toBeGreaterThan(3_000);
  expect(counts.harmless).toBeGreaterThan(1_000);
});

const anyAppend = fc.record({
  bytes: fc.oneof(fc.constant(0), fc.nat(1_500), fc.nat(5_000)),
  before: fc.constantFrom("nothing", "nothing", "nothing", "roll", "restart"),
});
const anyDamage = fc.record({
  type: fc.constantFrom("flip", "zero", "copy", "truncate", "remove", "foreign"),
  /** The distance from the newest segment. */
  age: fc.oneof(fc.constant(0), fc.nat(9)),
  position: fc.noBias(fc.nat()),
  bit: fc.nat(7),
});

property(
  "damage is refused without a write, or loses at most a last frame that looks torn",
  fc.property(
    fc.array(anyAppend, { maxLength: 12 }),
    fc.array(anyDamage, { minLength: 1, maxLength: 20, size: "max" }),
    async (appends, damages) => {
      const write = async (disk: FaultyDisk): Promise<number> => {
        let journal = await makeJournal(disk);
        for (const [index, { bytes, before }] of appends.entries()) {
          if (before === "restart") {
            await journal.close();
            journal = (await reopen(disk)).journal;
          }
          await journal.append(contentOf(index + 2, { bytes }), { roll: before === "roll" });
        }
        await journal.close();
        return journal.segment;
      };
      const intact = new FaultyDisk();
      const foreign = new FaultyDisk();
      const newest = await write(intact);
      await write(foreign);
      for (const { type, age, position, bit } of damages) {
        const disk = intact.powerCut("keeps");
        const segment = newest - (age % newest);
        const path = segmentPath(segment);
        const bytes = disk.bytesOf(path);
        const offset = position % (bytes.findLastIndex((byte) => byte !== 0) + 1);
        const sector = offset - (offset % SECTOR);
        // Nothing in a directory proves that a newer segment existed.
        if (type === "remove" && segment === newest) continue;
        if (type === "remove") await disk.remove(path);
        else if (type === "flip") flip(disk, segment, offset, bit);
        else if (type === "zero") bytes.fill(0, sector, sector + SECTOR);
        else if (type === "copy") bytes.copyWithin(sector, bit * SECTOR, (bit + 1) * SECTOR);
        else if (type === "truncate") disk.truncate(path, bit < 4 ? sector : offset);
        else bytes.set(foreign.bytesOf(path));
        const looksTorn =
          segment === newest && bytes.subarray(sector, sector + SECTOR).every((byte) => byte === 0);
        const before = await contentsOf(disk);
        const found = await entriesOn(disk).catch((error: unknown) => error);
        if (Array.isArray(found)) {
          const isTorn = looksTorn && found.length === appends.length;
          expect(found).toEqual(range(1, appends.length + (isTorn ? 0 : 1)));
          if (type === "foreign") expect(newest, "segments of two directories").toBe(1);
        } else {
          expect(found).toMatchObject({ code: "TSO_STORAGE" });
          expect(await contentsOf(disk)).toEqual(before);
        }
      }
    },
  ),
  { runs: 100, quickRuns: 100 },
);

const directory = { path: DIRECTORY, offset: 0 };

function at(segment: number, offset: number) {
  return { path: segmentPath(segment), offset };
}

/**
 * Damages a good directory. It must be refused each time, without a change to its bytes or names.
 */
async function expectDamage(
  damage: (disk: FaultyDisk) => unknown,
  expected: Refusal,
): Promise<void> {
  const disk = await filledDisk(new FaultyDisk(), ENTRIES);
  await damage(disk);
  const before = await contentsOf(disk);
  for (let attempt = 1; attempt <= 2; attempt++) {
    expect(refusal(await refusalOf(reopen(disk)))).toEqual(expected);
    expect(await contentsOf(disk)).toEqual(before);
  }
}

function refusal(error: unknown): Refusal {
  expect(error).toMatchObject({ code: "TSO_STORAGE" });
  const [, path = "", offset = "", what = ""] =
    DAMAGE_REMEDY.exec(String((error as Error).message)) ?? [];
  return { path, offset: Number(offset), what };
}

/** Replaces a frame of one sector in segment 3. */
function exchange(disk: FaultyDisk, place: number, change: (frame: Frame) => Frame): void {
  const bytes = disk.bytesOf(segmentPath(3));
  const nonce = bytes.slice(24, 40);
  const head = decodeFrameHead(bytes, place, nonce);
  if (head === undefined) throw new Error("a frame begins there");
  const { kind, seq, syncedThrough, firstSegment, prevBodyCrc } = head;
  const other = change({ kind, seq, syncedThrough, firstSegment, ...contentOf(seq) });
  bytes.set(encodeFrame(other, { nonce, prevBodyCrc }).bytes, place);
}

async function contentsOf(disk: FaultyDisk): Promise<ReadonlyMap<string, string>> {
  const names = await disk.list(DIRECTORY);
  return new Map(
    names.map((name) => [
      name,
      Buffer.from(disk.bytesOf(`${DIRECTORY}/${name}`)).toString("base64"),
    ]),
  );
}

function flip(disk: FaultyDisk, segment: number, offset: number, bit = 0): void {
  const bytes = disk.bytesOf(segmentPath(segment));
  bytes[offset] = (bytes[offset] ?? 0) ^ (1 << bit);
}
