/**
 * Fuzzes the replay of a Paxos node's journal. An input has four bytes that describe damage to an
 * open segment, followed by a program that writes the journal (`paxos-journal/writer.ts`).
 *
 * - A journal without faults must open with exactly the log that was written.
 * - Any other journal must be refused as damaged, or open with a consistent log.
 * - A journal that opens must open again, with the same log.
 * - After the damage, a read must fail with TSO_STORAGE, or return the same entries.
 */
import { deepStrictEqual, ok } from "node:assert";
import { OracleError } from "../src/lib/base/errors.ts";
import { createJournal } from "../src/lib/disk/journal.ts";
import { compareBallots } from "../src/paxos/core/model/ballot.ts";
import { configurationCodec } from "../src/paxos/core/model/configuration.ts";
import type { Recovered } from "../src/paxos/core/model/effects.ts";
import { continues, type Entry } from "../src/paxos/core/model/entry.ts";
import type { Image } from "../src/paxos/core/model/image.ts";
import { prepareDirectory } from "../src/paxos/storage/directory.ts";
import { stateCodec } from "../src/paxos/storage/journal-reader.ts";
import type { LogStorage } from "../src/paxos/storage/log-storage.ts";
import { openWal } from "../src/paxos/storage/wal.ts";
import { FaultyDisk } from "../src/testing/faulty-disk.ts";
import { main } from "./harness.ts";
import {
  beginOf,
  encodeProgram,
  flipBits,
  type Instruction,
  NODE,
  type PlannedFrame,
  runProgram,
} from "./paxos-journal/writer.ts";

const DIRECTORY = "/data";
const LOG = `${DIRECTORY}/log`;
const SEGMENT_BYTES = 4_096;
const DAMAGE_BYTES = 4;

const ROLL: Instruction = ["write", 1];
const START: readonly Instruction[] = [["elect"], ["append", 2, 9], ROLL];
const PROGRAMS: readonly (readonly Instruction[])[] = [
  [],
  [...START, ["elect"], ["append"], ["write"], ["truncate", 1], ["append", 1]],
  [...START, ["configure"], ["write"], ["truncate"], ["configure"], ["append"]],
  [...START, ["decide", 2], ["append", 1], ROLL, ["compact", 3], ROLL, ["truncate", 1], ["append"]],
  [...START, ["install", 1, 1], ROLL, ["append"], ROLL, ["decide", 1], ["compact"]],
  [...START, ["install", 6], ["append", 1], ROLL, ["truncate", 1], ["elect"], ["append"]],
];
const FAULTS: readonly Instruction[] = [
  ["bad-entry", 0, 3],
  ["bad-entry", 1],
  ["bad-entry", 2],
  ["bad-slot", 1, 2],
  ["bad-op", 8, 1],
  ["bad-state", 20, 1],
  ["lose-op"],
  ["lose-segments"],
];

await main({
  name: "paxos-journal",
  corpus: PROGRAMS.map((program) => Uint8Array.of(1, 3, 40, 1, ...encodeProgram(program))),
  words: [ROLL, ...FAULTS].map((instruction) => encodeProgram([instruction])),
  run: async (bytes) => {
    const written = runProgram(bytes.subarray(DAMAGE_BYTES));
    const disk = await writeJournal(written.frames);
    const options = { disk, directory: DIRECTORY, node: NODE, segmentBytes: SEGMENT_BYTES };
    const storage = await openWal(options).catch((error: unknown) => {
      if (written.hasFault && isRefusal(error)) return undefined;
      throw error;
    });
    if (storage === undefined) return;
    const recovered = storage.recovered();
    const { image } = recovered;
    const entries = await readAll(storage, image);
    await storage.close();
    if (!written.hasFault) deepStrictEqual([image, entries], [written.image, written.entries]);
    checkImage(image, entries);
    checkEntries(recovered, entries);

    const again = await openWal(options);
    deepStrictEqual(again.recovered(), { ...recovered, boot: recovered.boot + 1 });
    deepStrictEqual(await readAll(again, image), entries);
    await damageSegment(disk, bytes);
    try {
      deepStrictEqual(await readAll(again, image), entries);
    } catch (error) {
      if (!isRefusal(error) || error.code !== "TSO_STORAGE") throw error;
    }
    await again.close();
  },
});

function checkImage(image: Image, entries: readonly Entry[]): void {
  ok(image.compactedThrough <= image.decidedThrough, "only decided entries are compacted");
  ok(image.decidedThrough <= image.last, "decided entries are in the log");
  ok(compareBallots(image.accepted, image.promised) <= 0, "nothing is accepted above the promise");
  const configurations = entries.filter(({ kind }) => kind === "config");
  ok(
    configurations.every(({ slot }) => slot <= image.decidedThrough || slot === image.last),
    "no entry follows a configuration that is not decided",
  );
  const decided = configurations.findLast(({ slot }) => slot <= image.decidedThrough);
  if (decided === undefined) return;
  deepStrictEqual(image.configuration.version, configurationCodec.decode(decided.payload).version);
}

/** Checks that the entries lead from the image's beginning to its end, as the replica assumes. */
function checkEntries({ image, runs, tail }: Recovered, entries: readonly Entry[]): void {
  let end = beginOf(image);
  for (const entry of entries) {
    ok(entry.slot === end.slot + 1, "the log has no gap");
    ok(continues(end.chain, entry), "each entry continues the checksum chain");
    ok(compareBallots(entry.origin, end.origin) >= 0, "origins never go down");
    deepStrictEqual(runs.findLast(({ from }) => from <= entry.slot)?.origin, entry.origin);
    end = entry;
  }
  deepStrictEqual(
    [end.slot, end.origin, end.chain],
    [image.last, image.lastOrigin, image.lastChain],
  );
  deepStrictEqual(
    tail,
    entries.filter(({ slot }) => slot >= image.decidedThrough),
  );
}

/** The storage also wraps internal errors in an OracleError, and those are not refusals. */
function isRefusal(error: unknown): error is OracleError {
  return (
    error instanceof OracleError &&
    (error.code === "TSO_STORAGE" || error.code === "TSO_WRONG_FORMAT") &&
    (error.cause === undefined || isRefusal(error.cause))
  );
}

/** Reads a few entries at a time, so that reads also begin and end within a frame. */
async function readAll(storage: LogStorage, image: Image): Promise<readonly Entry[]> {
  const entries: Entry[] = [];
  for (;;) {
    const after = entries.at(-1)?.slot ?? image.compactedThrough;
    const found = await storage.read({ after, through: image.last, maxBytes: 256 });
    if (found.length === 0) return entries;
    entries.push(...found);
  }
}

async function writeJournal(frames: readonly PlannedFrame[]): Promise<FaultyDisk> {
  const disk = new FaultyDisk();
  await prepareDirectory(disk, DIRECTORY, "wal");
  const meta = stateCodec.encode({ node: NODE, boot: 1, founding: { type: "unformed" } });
  const journal = await createJournal(
    { disk, directory: LOG, segmentBytes: SEGMENT_BYTES },
    { meta, ops: [] },
  );
  const segments: number[] = [];
  for (const { roll, oldestNeeded, ...content } of frames) {
    const firstSegment = Math.max(journal.firstSegment, segments[oldestNeeded] ?? journal.segment);
    await journal.append(content, { roll, firstSegment });
    segments.push(journal.newest.segment);
  }
  await journal.close();
  return disk;
}

/** Flips the bits of `mask` in one byte of a segment, or ends the file there if `mask` is even. */
async function damageSegment(disk: FaultyDisk, input: Uint8Array): Promise<void> {
  const [segment = 0, high = 0, low = 0, mask = 0] = input;
  const names = (await disk.list(LOG)).filter((name) => name.endsWith(".seg"));
  const path = `${LOG}/${names[segment % names.length]}`;
  const bytes = disk.bytesOf(path);
  const at = (256 * high + low) % bytes.length;
  if (mask % 2 === 1) return flipBits(bytes, at, mask);
  await disk.remove(path);
  const file = await disk.create(path);
  await file.write(bytes.subarray(0, at), 0);
  await file.close();
}
