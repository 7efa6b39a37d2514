/**
 * `serve file` takes over a directory of Rust tsoracle, and a kill or a power cut ends the process
 * before each disk operation in turn. The two programs can never both serve, and no number is
 * granted twice or skipped.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { createPrng } from "../../../src/lib/base/prng.ts";
import type { DirectoryLock } from "../../../src/lib/disk/disk.ts";
import type { ConsensusDriver } from "../../../src/oracle/driver.ts";
import { fileDriver } from "../../../src/oracle/drivers/file.ts";
import { takeOverRustDirectory } from "../../../src/oracle/drivers/rust/migration.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { crashingDisk, isCrash } from "../../support/disk/crashes.ts";
import { range } from "../../support/disk/journals.ts";
import {
  denseFile,
  type Granted,
  grantOne,
  leasesFile,
  replaceFile,
  stateFile,
} from "../../support/oracle/original-server.ts";
import { property } from "../../support/property.ts";

const DIRECTORY = "/data";
const HIGH_WATER = 1_800_000_000_000;
const NOW = HIGH_WATER - 1_000;
const NEXT = 40n;
const LEASE = {
  id: HIGH_WATER - 60_000,
  holder: Uint8Array.of(7),
  holderEpoch: 2n,
  ttlMs: 300_000,
  bound: HIGH_WATER,
  expiresAtMs: NOW + 200_000,
  isSuperseded: false,
};

const lockFile = async (): Promise<DirectoryLock> => ({ release: async () => undefined });
const takeOver = (disk: FaultyDisk): Promise<void> =>
  takeOverRustDirectory({ directory: DIRECTORY, disk, lockFile, now: () => NOW });

/** Runs a take-over that crashes before `operation` (from 1), and returns whether it crashed. */
async function dies(disk: FaultyDisk, operation: number): Promise<boolean> {
  crashingDisk(disk, { operation: disk.operations + operation, when: "before" });
  return takeOver(disk).then(
    () => false,
    (error: unknown) => {
      if (isCrash(error)) return true;
      throw error;
    },
  );
}

/** Creates the disk of a stopped Rust tsoracle server, with sequences `a` and `b`, and a lease. */
async function originalDisk(): Promise<FaultyDisk> {
  const disk = new FaultyDisk();
  await disk.makeDirectory(DIRECTORY);
  await (await disk.create(`${DIRECTORY}/LOCK`)).close();
  await replaceFile(disk, DIRECTORY, "state", stateFile(HIGH_WATER));
  await replaceFile(
    disk,
    DIRECTORY,
    "dense",
    denseFile([
      ["a", 40n],
      ["b", 7n],
    ]),
  );
  await replaceFile(disk, DIRECTORY, "leases", leasesFile([LEASE]));
  return disk;
}

/** Takes a number from `a` with our driver. Returns `undefined` if it refuses the directory. */
async function grantOurs(
  disk: FaultyDisk,
  { through = HIGH_WATER }: Partial<Granted> = {},
): Promise<bigint | undefined> {
  let driver: ConsensusDriver;
  try {
    driver = await fileDriver({ directory: DIRECTORY, disk });
  } catch (error) {
    expect(String(error)).toContain("contains the data of a Rust tsoracle server");
    return undefined;
  }
  await driver.leadership()[Symbol.asyncIterator]().next();
  const groups = [[{ key: "a", count: 1 }]];
  const answer = await driver.submit({ type: "sequence", groups });
  expect(answer).toMatchObject({ type: "applied" });
  const view = driver.view();
  await driver.close();
  expect(view.highWater).toBeGreaterThanOrEqual(through);
  expect([...view.leases()]).toMatchObject([{ id: LEASE.id, bound: LEASE.bound }]);
  expect(view.sequence("b")).toEqual({ first: 0n, next: 7n });
  return (view.sequence("a")?.next ?? 0n) - 1n;
}

property(
  "an interrupted take-over leaves at most one program able to serve, and the next start finishes it",
  fc.property(fc.noShrink(fc.nat()), interruptEachOperation),
  { runs: 1 },
);

test("a power cut in a resumed take-over cannot keep its renames and lose its journal", () =>
  interruptEachOperation(1_461_100_911));

async function interruptEachOperation(seed: number): Promise<void> {
  const left = await originalDisk();
  const whole = left.powerCut("keeps");
  const before = whole.operations;
  await takeOver(whole);
  const operations = whole.operations - before;
  expect(await whole.list(DIRECTORY)).toEqual([
    "LOCK",
    "dense.before-takeover",
    "leases.before-takeover",
    "state",
    "state.before-takeover",
    "wal-0000000000000001.seg",
  ]);
  expect(await grantOne(whole.powerCut("keeps"), DIRECTORY, "a")).toBeUndefined();

  const prng = createPrng(seed);
  const able = { original: 0, none: 0, ours: 0 };
  for (const operation of range(1, operations)) {
    const disk = left.powerCut("keeps");
    expect(await dies(disk, operation), `operation ${operation}`).toBe(true);
    for (const found of [disk.powerCut("drops"), disk.powerCut(prng), disk.kill()]) {
      const theirs = await grantOne(found, DIRECTORY, "a");
      const ours = await grantOurs(found);
      expect(theirs === undefined || ours === undefined, "both can serve").toBe(true);
      if (theirs !== undefined) able.original += 1;
      else if (ours === undefined) able.none += 1;
      else able.ours += 1;
      if (theirs !== undefined) expect(theirs.above).toBeGreaterThanOrEqual(HIGH_WATER);
      const granted = theirs?.number ?? ours;
      if (granted !== undefined) expect(granted, "the next number").toBe(NEXT);

      let repeated = found;
      if (prng.chance(0.5)) {
        await dies(found, 1 + prng.below(operations));
        repeated = found.powerCut(prng);
      }
      await takeOver(repeated);
      expect(
        await grantOne(repeated, DIRECTORY, "a"),
        "the original is locked out",
      ).toBeUndefined();
      expect(await grantOurs(repeated, theirs)).toBe(granted === undefined ? NEXT : NEXT + 1n);
    }
  }
  expect(Math.min(...Object.values(able))).toBeGreaterThan(3);
}
