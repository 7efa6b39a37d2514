/**
 * An import, a restore and a move die before each disk operation, by a kill, a power cut or a full
 * disk. Whatever the target held before, it then has the whole state or cannot serve, and the
 * command can be repeated.
 */

import { describe, expect, test } from "vitest";
import { OracleError } from "../../../src/lib/base/errors.ts";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { createPrng } from "../../../src/lib/base/prng.ts";
import { createMarker, listIfExists } from "../../../src/lib/disk/disk.ts";
import {
  fileDriver,
  importIntoFileDirectory,
  initFileDirectory,
  readFileDirectory,
} from "../../../src/oracle/drivers/file.ts";
import { listRestoredFrom } from "../../../src/oracle/drivers/restored-from.ts";
import { exportBytes } from "../../../src/oracle/portable.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { prepareDirectory } from "../../../src/paxos/storage/directory.ts";
import { FoundingPermit } from "../../../src/paxos/storage/founding-permit.ts";
import { appendAsLoneVoter } from "../../../src/paxos/storage/offline/lone-append.ts";
import { withStoppedWal } from "../../../src/paxos/storage/offline/stopped-wal.ts";
import { openWal } from "../../../src/paxos/storage/wal.ts";
import { type ImportSource, importState } from "../../../src/recovery/import.ts";
import { moveFrom } from "../../../src/recovery/move-from.ts";
import { withReservation } from "../../../src/recovery/reservation.ts";
import { restoreApplication } from "../../../src/recovery/restore-application.ts";
import { readStoppedState } from "../../../src/recovery/state/stopped-node.ts";
import { FaultyDisk, systemError } from "../../../src/testing/faulty-disk.ts";
import { crashingDisk, isCrash } from "../../support/disk/crashes.ts";
import { range } from "../../support/disk/journals.ts";
import { grantedSince } from "../../support/granted-since.ts";

const directory = "/data";
const node = 1 as NodeId;
const address = "127.0.0.1:7001";
const segmentBytes = 4096;
const NOW_MS = 1_800_000_000_000;
const NEXT = 501n;
const CLUSTER = "0123456789abcdef0123456789abcdef";
const COMPLETE = grantedSince({ nothingIsMissing: true });
const SINCE = { skip: 0, leaseTtlCeiling: 1_000, windowAhead: 400 };

function createState(next = NEXT): OracleTables {
  const tables = new OracleTables();
  tables.change({ type: "high-water", highWater: NOW_MS });
  tables.change({ type: "sequence", key: "invoices", first: 0n, next });
  return tables;
}

const permit = (disk: FaultyDisk) => new FoundingPermit(disk, directory).give();
const wait = async (disk: FaultyDisk) =>
  (await openWal({ directory, node, disk, segmentBytes })).close();

const NODE_TARGETS = {
  "a missing directory": async () => undefined,
  "a directory with a permit": permit,
  "the directory of a node that has waited": async (disk) => {
    await wait(disk);
    await wait(disk);
    await permit(disk);
  },
  "the directory of a node that died before it had a log": async (disk) => {
    await permit(disk);
    await prepareDirectory(disk, directory, "wal");
  },
} satisfies Record<string, (disk: FaultyDisk) => Promise<unknown>>;

const TARGETS = {
  ...NODE_TARGETS,
  "an initialised directory": (disk) => initFileDirectory({ directory, disk }),
  "a seeded directory": (disk) => initFileDirectory({ directory, disk, seedPhysicalMs: NOW_MS }),
} satisfies Record<string, (disk: FaultyDisk) => Promise<unknown>>;

/** @param onRead called when the command begins to read its source */
type Command = (disk: FaultyDisk, onRead?: () => void) => Promise<unknown>;

function importFrom(disk: FaultyDisk, read: ImportSource["read"], since = COMPLETE) {
  const target = { directory, simulated: { disk, nowMs: NOW_MS } };
  return importState(target, { name: "the file", path: undefined, read }, since);
}

const runImport: Command = (disk, onRead) =>
  importFrom(disk, async (onChunk) => {
    onRead?.();
    for (const chunk of exportBytes(createState(), NOW_MS)) onChunk(chunk);
  });

const runRestore: Command = (disk, onRead) =>
  withReservation({ disk, directory, acceptsSingleServer: false }, () => {
    onRead?.();
    const application = { clusterId: CLUSTER, entry: 9, machines: new Map(), used: new Set([]) };
    const backup = { tables: createState(), application };
    return restoreApplication(directory, backup, SINCE, { disk, nowMs: NOW_MS });
  });

const runMove: Command = (disk, onRead) => {
  const { before } = disk;
  disk.before = (operation) => {
    if (operation.name === "lock" && operation.path === "/old") onRead?.();
    return before?.(operation);
  };
  const peers = [{ id: node, address }];
  const membership = { node, address, peers, join: undefined, dataDir: directory };
  return moveFrom({ from: "/old", membership, engine: "wal", logger: silentLogger, disk });
};

/**
 * Returns the next invoice number of each kind of server that starts on a copy of the directory.
 * @param init whether the start has the permission to create a state
 */
async function listNextNumbers(original: FaultyDisk, init: boolean): Promise<readonly bigint[]> {
  const startSingle = async (disk: FaultyDisk) => {
    await (await fileDriver({ directory, disk, segmentBytes, create: init })).close();
    return [(await readFileDirectory({ directory, disk })).sequence("invoices")?.next ?? 0n];
  };
  const startNode = async (disk: FaultyDisk) => {
    const storage = await openWal({ directory, node, disk, segmentBytes });
    const isPermitted = init || (await storage.permit?.isGiven());
    await storage.close();
    if (storage.founding.type === "unformed") return isPermitted ? [0n] : [];
    const { tables } = await withStoppedWal({ directory, disk }, readStoppedState);
    return [tables.sequence("invoices")?.next ?? 0n];
  };
  const numbers: bigint[] = [];
  for (const start of [startSingle, startNode]) {
    const found = await start(original.powerCut("keeps")).catch((error: unknown) => {
      if (!(error instanceof OracleError) || error.code === "TSO_STORAGE") throw error;
      return [];
    });
    numbers.push(...found);
  }
  return numbers;
}

async function prepare(fill: (disk: FaultyDisk) => Promise<unknown>): Promise<FaultyDisk> {
  const disk = new FaultyDisk();
  await importIntoFileDirectory({ directory: "/old", disk }, createState());
  await fill(disk);
  return disk.powerCut("keeps");
}

const listFiles = (disk: FaultyDisk) => listIfExists(disk, directory);

describe.each([
  ["an import", runImport, TARGETS],
  ["a restore", runRestore, NODE_TARGETS],
  ["a move", runMove, NODE_TARGETS],
])("%s that is interrupted", (_, run, targets) => {
  test.each(Object.entries(targets))(
    "leaves %s whole or unable to serve, and can be repeated",
    { timeout: 120_000 },
    async (_, fill) => {
      const prepared = await prepare(fill);
      const before = await listFiles(prepared.powerCut("keeps"));
      const whole = prepared.powerCut("keeps");
      await run(whole);
      const { operations } = whole;
      expect(await listFiles(whole)).not.toContain("NEW-CLUSTER");
      expect(await listNextNumbers(whole.powerCut("drops"), false)).toEqual([NEXT]);

      const prng = createPrng(1);
      let refusals = 0;
      for (const operation of range(1, operations)) {
        const crashed = prepared.powerCut("keeps");
        let hasRead = false;
        crashingDisk(crashed, { operation, when: "before" });
        expect(isCrash(await run(crashed, () => (hasRead = true)).catch((error) => error))).toBe(
          true,
        );
        const full = prepared.powerCut("keeps");
        full.before = ({ number, path }) => {
          if (number === operation) throw systemError("ENOSPC", path);
        };
        await run(full).catch(() => undefined);

        const ends = [
          crashed.powerCut("drops"),
          crashed.powerCut(prng),
          crashed.kill(),
          full.kill(),
        ];
        for (const found of ends) {
          const at = `before operation ${operation}`;
          const numbers = await listNextNumbers(found, false);
          const disk = found.kill();
          const isUntouched = `${await listFiles(disk)}` === `${before}`;
          // A directory that could serve from 0 is reserved before the source is read.
          if (!isUntouched || (hasRead && before.length > 0)) {
            expect([...numbers, ...(await listNextNumbers(found, true))], at).not.toContain(0n);
            await expect(initFileDirectory({ directory, disk }), at).rejects.toThrow();
          }
          if (numbers.length === 0) refusals++;
          // A complete node has data, which only a move recognises as its own.
          if (run !== runRestore || !numbers.includes(NEXT)) await run(disk);
          expect(await listNextNumbers(disk, false), at).toEqual([NEXT]);
        }
      }
      expect(refusals).toBeGreaterThan(10);
    },
  );
});

describe("an import into a new directory", () => {
  const importBackup = (disk: FaultyDisk, clusterId = CLUSTER) =>
    importIntoFileDirectory({ directory, disk }, createState(), clusterId);

  test("never has a journal without the state and its origin, even if the mark is deleted", async () => {
    const whole = new FaultyDisk();
    await importBackup(whole);
    let journals = 0;
    for (const operation of range(1, whole.operations)) {
      const crashed = new FaultyDisk();
      crashingDisk(crashed, { operation, when: "before" });
      await expect(importBackup(crashed)).rejects.toThrow();
      for (const disk of [crashed.powerCut("drops"), crashed.kill()]) {
        if ((await listFiles(disk)).includes("INCOMPLETE")) await disk.remove("/data/INCOMPLETE");
        const numbers = await listNextNumbers(disk, false);
        if (numbers.length === 0) continue;
        journals++;
        expect([numbers, await listRestoredFrom(disk.kill(), directory)]).toEqual([
          [NEXT],
          [CLUSTER],
        ]);
      }
    }
    expect(journals).toBeGreaterThan(0);
  });

  test("forgets the origin of another backup whose import has failed", async () => {
    const disk = new FaultyDisk();
    disk.before = ({ name, path }) => {
      if (name === "write") throw systemError("ENOSPC", path);
    };
    await expect(importBackup(disk, "f".repeat(32))).rejects.toThrow("ENOSPC");
    disk.before = undefined;
    await expect(fileDriver({ directory, disk, create: true })).rejects.toThrow("/data/INCOMPLETE");
    await importBackup(disk);
    expect(await listRestoredFrom(disk, directory)).toEqual([CLUSTER]);
  });
});

describe("a source that ends early", () => {
  const importHalf = (disk: FaultyDisk) =>
    importFrom(disk, async (onChunk) => {
      onChunk(Buffer.concat([...exportBytes(createState(), NOW_MS)]).subarray(0, 40));
    });

  test.each(Object.entries(TARGETS).slice(1))("blocks %s", async (_, fill) => {
    const disk = await prepare(fill);
    await expect(importHalf(disk)).rejects.toThrow("is damaged");
    expect(await listNextNumbers(disk, true)).toEqual([]);
    expect(await listNextNumbers(disk, false)).toEqual([]);
  });

  test("does not block a server that has sequences", async () => {
    const disk = new FaultyDisk();
    await importIntoFileDirectory({ directory, disk }, createState(7n));
    await expect(importHalf(disk)).rejects.toThrow("is damaged");
    expect(await listNextNumbers(disk, false)).toEqual([7n]);
  });
});

test.each(Object.entries(TARGETS))("refused options leave %s as it was", async (_, fill) => {
  const disk = await prepare(fill);
  const before = await listFiles(disk);
  const read: ImportSource["read"] = async (onChunk) => {
    for (const chunk of exportBytes(createState(), NOW_MS)) onChunk(chunk);
  };
  const refuse = () => importFrom(disk, read, Object.assign({ drill: true }, SINCE));
  await expect(refuse()).rejects.toThrow("Nothing was changed");
  expect(await listFiles(disk)).toEqual(before);

  await disk.makeDirectory(directory);
  await createMarker(disk, directory, "INCOMPLETE");
  await expect(refuse()).rejects.toThrow("Nothing was changed");
  expect(await listFiles(disk), "an earlier run's mark stays").toContain("INCOMPLETE");
});

describe.each([
  ["an import", runImport],
  ["a restore", runRestore],
  ["a move", runMove],
])("%s keeps the files", (_, run) => {
  const expectKept = async (disk: FaultyDisk): Promise<void> => {
    const list = async () => [await listFiles(disk), await listIfExists(disk, "/data/log")];
    const before = await list();
    await expect(run(disk)).rejects.toThrow(/running|has data|node's data|the data of a node/);
    expect(await list()).toEqual(before);
  };

  test("of a node that is waiting", async () => {
    const disk = await prepare(permit);
    const storage = await openWal({ directory, node, disk, segmentBytes });
    await expectKept(disk);
    await storage.close();
  });

  test.each(["pledged", "formed"] as const)("of a %s disk, despite old markers", async (type) => {
    const disk = await prepare(permit);
    const storage = await openWal({ directory, node, disk, segmentBytes });
    const founders = [{ id: node, storageId: storage.storageId, address }];
    await storage.found({ type, charter: { clusterId: CLUSTER, founders } });
    await storage.close();
    for (const name of ["WAITING", "INCOMPLETE"]) await createMarker(disk, directory, name);
    await expectKept(disk);
  });

  test("of a node whose log is damaged or missing", async () => {
    const disk = await prepare(wait);
    const segment = "/data/log/wal-0000000000000001.seg";
    disk.bytesOf(segment).fill(1, 520, 530);
    await expectKept(disk);
    for (const path of [segment, "/data/WAITING"]) await disk.remove(path);
    await expectKept(disk);
  });
});

test("a second recovery that dies at any moment has appended all of its commands or none", async () => {
  const recovered = new FaultyDisk();
  await runRestore(recovered);
  const commands = range(1, 200).map((at) => Uint8Array.of(at));
  const append = async (disk: FaultyDisk): Promise<void> => {
    const storage = await openWal({ directory, node, disk, segmentBytes });
    await appendAsLoneVoter(storage, NOW_MS, () => commands).finally(() => storage.close());
  };
  const readLast = (disk: FaultyDisk) =>
    withStoppedWal({ directory, disk: disk.kill() }, async ({ image }) => image?.last);
  const whole = recovered.powerCut("keeps");
  await append(whole);
  const ends = new Set<number | undefined>();
  for (const operation of range(1, whole.operations + 1)) {
    const disk = recovered.powerCut("keeps");
    crashingDisk(disk, { operation, when: "before" });
    await append(disk).catch(() => undefined);
    ends.add(await readLast(disk));
  }
  expect(ends).toEqual(new Set([await readLast(recovered), await readLast(whole)]));
});
