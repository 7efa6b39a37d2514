/** What each engine's stored state means for the permit and for the option `init` (rule I7.9). */
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { initCluster } from "../../../../src/assembly/init-cluster.ts";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import type { Charter } from "../../../../src/paxos/forming/charter.ts";
import { openEngine } from "../../../../src/paxos/storage/engines.ts";
import type { LogStorage } from "../../../../src/paxos/storage/log-storage.ts";
import { compileRocksdbThread } from "../../../support/disk/rocksdb-thread.ts";
import { addressOf, NodeWorld } from "../../../support/paxos/node-world.ts";
import {
  type BatchPlan,
  LogHistory,
} from "../../../support/simulators/conformance/storage-batches.ts";
import { isRocksdbMissing } from "../../../support/tools.ts";

const lacksRocksdb = await isRocksdbMissing();
let folder: string;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), "tsoracle-permit-"));
  const restoreWorker = await compileRocksdbThread(folder);
  return async () => {
    restoreWorker();
    await rm(folder, { recursive: true });
  };
});

for (const engine of ["wal", "rocksdb"] as const) {
  describe.skipIf(engine === "rocksdb" && lacksRocksdb)(`the engine ${engine}`, () => {
    let directory: string;
    let storage: LogStorage;
    let charter: Charter;
    const open = () => openEngine({ directory, engine, formatOption: String }, { node: 1 });
    const listMarkers = async () =>
      (await readdir(directory)).filter((name) => name === "NEW-CLUSTER" || name === "WAITING");

    beforeEach(async () => {
      directory = await mkdtemp(join(folder, "node-"));
      await initCluster(directory);
      storage = await open();
      const founder = { id: 1 as NodeId, storageId: storage.storageId, address: addressOf(1) };
      charter = { clusterId: "c".repeat(32), founders: [founder] };
    });
    afterEach(() => storage.close());

    test.each(["pledged", "formed"] as const)("uses the permit up once it is %s", async (type) => {
      expect(await storage.permit?.isGiven()).toBe(true);
      await storage.found({ type, charter });
      expect(await listMarkers()).toEqual([]);
      await expect(initCluster(directory)).rejects.toThrow("It belongs to a cluster");
      await storage.close();
      await expect(initCluster(directory)).rejects.toThrow("It belongs to a cluster");
      expect(await listMarkers()).toEqual([]);
    });

    test("takes a permit for a stopped node that has waited without announcing it", async () => {
      await storage.permit?.revoke();
      await storage.close();
      await initCluster(directory);
      expect(await listMarkers()).toEqual(["NEW-CLUSTER"]);
    });

    test.each<[string, BatchPlan]>([
      ["a command that is not decided yet", { append: [10] }],
      ["a command that is compacted", { append: [10], decide: 1, compact: 2 }],
      ["only a snapshot, as after a restore", { install: { beyond: 5, keepTail: false } }],
    ])("refuses init on %s", async (_, plan) => {
      await storage.found({ type: "formed", charter });
      await storage.write(LogHistory.of(charter).next(plan));
      await storage.close();
      storage = await open();
      await expect(new NodeWorld(1).start(1, { storage, init: true })).rejects.toThrow(
        /^TSO_INVALID_OPTION: .*tsoracle-permit-.* already has data, but --init/,
      );
    });
  });
}
