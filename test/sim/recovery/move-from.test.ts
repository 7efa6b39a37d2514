/**
 * `serve paxos --move-from` on the faulty disk: the process dies before each disk operation, by a
 * kill or a power cut, and is repeated. Never can both directories serve, and nothing that the
 * single node granted is forgotten.
 */
import { describe, expect, test } from "vitest";
import { epoch } from "../../../src/lib/base/epoch.ts";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { createPrng } from "../../../src/lib/base/prng.ts";
import type { Disk } from "../../../src/lib/disk/disk.ts";
import type { ConsensusDriver } from "../../../src/oracle/driver.ts";
import {
  fileDriver,
  importIntoFileDirectory,
  initFileDirectory,
} from "../../../src/oracle/drivers/file.ts";
import { MOVED_TO, readMove } from "../../../src/oracle/drivers/moved.ts";
import { markRestored } from "../../../src/oracle/drivers/restored-from.ts";
import { resolveLimits } from "../../../src/oracle/rules/limits.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { isLogDirectory } from "../../../src/paxos/storage/directory.ts";
import { readLineage } from "../../../src/paxos/storage/lineage.ts";
import { withStoppedWal } from "../../../src/paxos/storage/offline/stopped-wal.ts";
import { openWal } from "../../../src/paxos/storage/wal.ts";
import { concealClusterId } from "../../../src/paxos/transport/peer-admission.ts";
import { type MoveOptions, moveFrom } from "../../../src/recovery/move-from.ts";
import { readStoppedState } from "../../../src/recovery/state/stopped-node.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { crashingDisk, isCrash } from "../../support/disk/crashes.ts";
import { range } from "../../support/disk/journals.ts";
import { drawRun, printView } from "../../support/oracle/oracle-runs.ts";

const OLD = "/old";
const NEW = "/new";
const node = 1 as NodeId;
const address = "127.0.0.1:7001";
const MEMBERSHIP = { node, address, peers: [{ id: node, address }], join: undefined, dataDir: NEW };
const LIMITS = resolveLimits({ maxKeys: 50_000, maxHolderBytes: 1_000 });
const SEED = 3;
const RESTORED_FROM = "0123456789abcdef0123456789abcdef";

const move = (disk: FaultyDisk): Promise<void> =>
  moveFrom({ from: OLD, membership: MEMBERSHIP, engine: "wal", logger: silentLogger, disk });

/** What the single node has on disk, after a restore and a run of three processes. */
async function singleNode(): Promise<FaultyDisk> {
  const disk = new FaultyDisk();
  await initFileDirectory({ directory: OLD, disk });
  await markRestored(disk, OLD, RESTORED_FROM);
  for (const steps of drawRun({ seed: SEED, commands: 60, processes: 3, limits: LIMITS })
    .processes) {
    const driver = await open(disk);
    for (const step of steps) await Promise.all(step.map((command) => driver.submit(command)));
    await driver.close();
  }
  return disk;
}

/**
 * Starts the single node, which grants `count` numbers. Returns its state; undefined if the
 * directory is refused because its data was moved.
 */
async function serveFile(disk: Disk, count: number): Promise<string | undefined> {
  const driver = await open(disk).catch((error: unknown) => {
    expect(String(error)).toContain(`the data in ${OLD} was moved to ${NEW}`);
    return undefined;
  });
  if (driver === undefined) return undefined;
  const groups = count === 0 ? [] : [[{ key: "a", count }]];
  expect(await driver.submit({ type: "sequence", groups })).toMatchObject({ type: "applied" });
  const state = printView(driver.view());
  await driver.close();
  return state;
}

async function open(disk: Disk): Promise<ConsensusDriver> {
  const driver = await fileDriver({ directory: OLD, disk });
  await driver.leadership()[Symbol.asyncIterator]().next();
  return driver;
}

async function moved(disk: Disk): Promise<string> {
  const { clusterId = "" } = (await readMove(disk, OLD, MOVED_TO)) ?? {};
  expect((await readLineage(disk, NEW)).predecessorsOf(clusterId)).toEqual([
    concealClusterId(RESTORED_FROM),
  ]);
  return withStoppedWal({ directory: NEW, disk }, async (log) => {
    const { tables, undecided } = await readStoppedState(log);
    expect(undecided).toBe(0);
    expect(log.image?.promised.round, "its epochs are above the old ones").toBeGreaterThan(0);
    expect(tables.fence).toBeLessThan(epoch(1n << 64n));
    return printView(tables);
  });
}

async function dies(work: Promise<unknown>): Promise<void> {
  await work.then(
    () => expect.fail("the process was to die"),
    (error: unknown) => {
      if (!isCrash(error)) throw error;
    },
  );
}

test("a move that dies at any moment leaves one directory that serves, or none, and can be repeated", {
  timeout: 120_000,
}, async () => {
  const single = await singleNode();
  const original = await serveFile(single.powerCut("keeps"), 0);
  const whole = single.powerCut("keeps");
  await move(whole);
  const { operations } = whole;
  expect(await moved(whole)).toBe(original);

  const prng = createPrng(SEED);
  const left = { old: 0, none: 0, new: 0 };
  for (const operation of range(1, operations)) {
    const interrupt = async (): Promise<FaultyDisk> => {
      const disk = single.powerCut("keeps");
      crashingDisk(disk, { operation, when: "before" });
      await dies(move(disk));
      return disk;
    };
    // Any other step before the repeated move could flush what the killed run left unflushed.
    const killed = (await interrupt()).kill();
    await move(killed);
    expect(await serveFile(killed.powerCut("drops"), 1), "the seal is durable").toBeUndefined();

    const disk = await interrupt();
    const cuts = [disk.powerCut("drops"), disk.powerCut(prng), disk.kill()];
    for (const found of cuts) {
      const isNode = await isLogDirectory(found, NEW);
      const later = await serveFile(found, 1);
      expect(isNode && later !== undefined, "both can serve").toBe(false);
      if (isNode) left.new += 1;
      else if (later === undefined) left.none += 1;
      else left.old += 1;

      let repeated = found;
      if (prng.chance(0.3)) {
        const at = found.operations + 1 + prng.below(operations);
        crashingDisk(found, { operation: at, when: "before" });
        await move(found).catch((error: unknown) => {
          if (!isCrash(error)) throw error;
        });
        repeated = found.powerCut(prng);
      }
      await move(repeated);
      const settled = repeated.powerCut("drops");
      expect(await moved(settled), `after operation ${operation}`).toBe(later ?? original);
      expect(await serveFile(settled, 1)).toBeUndefined();
      await move(settled); // as each later start does
    }
  }
  expect(Math.min(...Object.values(left)), JSON.stringify(left)).toBeGreaterThan(3);
});

test("data that was refused for a running old node stays refused after a power cut", async () => {
  const disk = await singleNode();
  const options = { from: OLD, membership: MEMBERSHIP, logger: silentLogger, disk };
  const refused = moveFrom({ ...options, engine: "wal", findOldNodes: async () => ["old:7001"] });
  await expect(refused).rejects.toThrow("still running at old:7001");
  await expect(move(disk.powerCut("drops"))).rejects.toThrow(`${OLD}/RESTORE-REFUSED`);
  await expect(open(disk.powerCut("drops"))).rejects.toThrow(`${OLD}/RESTORE-REFUSED`);
});

describe.each<[string, Partial<MoveOptions>]>([
  ["list only this node", { membership: { ...MEMBERSHIP, join: { through: [address] } } }],
  ["only the wal storage engine", { engine: "rocksdb" }],
  ["already contains a node's data", { membership: { ...MEMBERSHIP, dataDir: "/used" } }],
])("restored data whose move fails with '%s'", (message, mistake) => {
  const attempt = async (disk: FaultyDisk, running: readonly string[]) => {
    const used = await openWal({ directory: "/used", node, disk });
    const founders = [{ id: node, storageId: used.storageId, address }];
    await used.found({ type: "formed", charter: { clusterId: RESTORED_FROM, founders } });
    await used.close();
    const options = { from: OLD, membership: MEMBERSHIP, logger: silentLogger, disk };
    await moveFrom({ ...options, engine: "wal", findOldNodes: async () => running, ...mistake });
  };

  test("stays refused if an old node was running", async () => {
    const disk = await singleNode();
    await expect(attempt(disk, ["old:7001"])).rejects.toThrow("still running at old:7001");
    await expect(move(disk)).rejects.toThrow(`${OLD}/RESTORE-REFUSED`);
  });

  test("is moved by the corrected command if none was running", async () => {
    const disk = await singleNode();
    const original = await serveFile(disk, 0);
    await expect(attempt(disk, [])).rejects.toThrow(message);
    await move(disk);
    expect(await moved(disk)).toBe(original);
  });
});

test.each([
  [RESTORED_FROM, ["RESTORED-FROM-0123456789abcdef0123456789abcdef"]],
  ["host-log", []],
  ["/../../elsewhere", []],
])("a repeated restore of cluster %s durably leaves the files %j", async (clusterId, markers) => {
  let disk = new FaultyDisk();
  for (const _ of ["first", "repeated"]) {
    await importIntoFileDirectory({ directory: OLD, disk }, new OracleTables(), clusterId);
    disk = disk.powerCut("drops");
    expect((await disk.list(OLD)).filter((name) => !name.startsWith("wal-"))).toEqual(markers);
  }
});
