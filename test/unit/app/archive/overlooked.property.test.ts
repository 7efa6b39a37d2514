/** Restored clusters that start next to an archive, which may have commands that they lack. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { listBases } from "../../../../src/app/archive/files/base-list.ts";
import { toHistoryEnd } from "../../../../src/app/archive/planning/histories.ts";
import { compareWithDisk } from "../../../../src/app/archive/reading/freshest.ts";
import { assignArchive } from "../../../../src/app/archive/writing/assign.ts";
import { restoreApplication } from "../../../../src/recovery/restore-application.ts";
import { DIRECTORY } from "../../../../src/testing/failover/node.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import { ARCHIVE, copyArchive, restore, restoreFreshest } from "../../../support/disk/archives.ts";
import { machines, migrated, restoreKeys, start } from "../../../support/disk/archiving-cluster.ts";
import { STOPPED } from "../../../support/disk/rollbacks.ts";
import { property } from "../../../support/property.ts";
import { Reached } from "../../../support/reached.ts";

type Run = Awaited<ReturnType<typeof start>>;
type Source = Parameters<typeof restoreApplication>[1];

const upgraded = { ...machines, a: migrated };

/** Replaces the cluster with a restore, whose sequences are above all issued numbers. */
async function startRestored({ cluster }: Run, source: Source, release = machines, drill = false) {
  cluster.kill(1);
  const world = { disk: new FaultyDisk(), nowMs: cluster.date.getTime() };
  const since = { skip: 100, leaseTtlCeiling: 1_000, windowAhead: 400, drill };
  await restoreApplication(DIRECTORY, source, since, world);
  cluster.replaceDisks(world.disk);
  await cluster.deploy(1, release);
}

function failRangeFiles(disk: FaultyDisk): void {
  disk.before = ({ path }) => {
    if (path.endsWith(".range.tmp")) throw new Error("the volume has failed");
  };
}

async function assign({ cluster, disk }: Run): Promise<void> {
  await assignArchive(disk, ARCHIVE, cluster.node(1).status().clusterId ?? "");
  await cluster.pass(10_000);
}

const reached = new Reached();

property(
  "a restored cluster stops before its first command exactly if its archive has unread commands",
  fc.property(
    fc.noBias(
      fc.record({
        later: fc.array(fc.constantFrom("a", "b"), { maxLength: 2 }),
        isLastListed: fc.boolean(),
        source: fc.constantFrom("file", "file", "stale archive", "archive", "until"),
        use: fc.constantFrom("start", "start", "migrate", "drill", "trade first"),
        remedy: fc.constantFrom("assign", "restore"),
      }),
    ),
    async ({ later, isLastListed, source, use, remedy }) => {
      await using run = await start();
      const { cluster, disk } = run;
      await run.put("a", 0);
      const backup = await run.backUp();
      const stale = await copyArchive(disk);
      const time = cluster.date;
      await cluster.pass(100);
      for (const [at, name] of later.entries()) {
        if (at === later.length - 1 && !isLastListed) failRangeFiles(disk);
        await run.put(name, at + 1);
      }
      await cluster.node(1).close();
      disk.before = undefined;
      const all = await restoreKeys(disk);
      expect(all.flat()).toHaveLength(1 + later.length);

      const read = {
        file: async () => backup(),
        "stale archive": () => restore(later.length > 0 ? stale : disk),
        archive: () => restore(disk),
        until: () => restore(disk, time),
      }[source];
      const release = (use === "migrate" ? upgraded : machines) as typeof machines;
      if (use === "trade first") run.archivers.pop();
      await startRestored(run, await read(), release, use === "drill");
      if (use === "trade first") {
        await run.put("a", 10);
        run.archivers.push(1);
        await cluster.deploy(1, release);
      }
      const isUnread = later.length > 0 && (source === "file" || source === "stale archive");
      if (isUnread && use !== "drill" && use !== "trade first") {
        await expect(run.put("b", 20)).rejects.toThrow(STOPPED);
        await cluster.deploy(1, release);
        await expect(run.put("b", 20)).rejects.toThrow(STOPPED);
        expect(cluster.node(1).status().problems.join()).toContain("tsoracle archive assign");
        expect(await restoreKeys(disk)).toEqual(all);
        if (remedy === "assign") await assign(run);
        else await startRestored(run, await restore(disk), release);
        reached.note(remedy);
      }
      await cluster.pass(3_000);
      await cluster.deploy(1, release);
      await run.put("b", 20);
      if (use === "drill" || use === "trade first") return;
      await cluster.pass(3_000);
      expect(cluster.node(1).status().problems).toEqual([]);
      expect((await restoreKeys(disk))[1]).toContain(20);
    },
  ),
  { runs: 80, afterRuns: reached.require(80, ["assign", "restore"]) },
);

test("a backup that lacks only a migration stops nothing", async () => {
  await using run = await start();
  await run.put("a", 1);
  const backup = await run.backUp();
  await run.cluster.deploy(1, upgraded);
  await run.cluster.pass(3_000);
  await startRestored(run, backup());
  await run.put("a", 2);
});

test("an overlooked command counts in the tail, and after a migration of the restored data", async () => {
  await using run = await start();
  await run.put("a", 1);
  const backup = await run.backUp();
  failRangeFiles(run.disk);
  await run.put("a", 2);
  run.cluster.kill(1);
  run.disk.before = undefined;
  await startRestored(run, backup(), upgraded as typeof machines);
  await run.cluster.pass(3_000);
  await run.cluster.deploy(1, upgraded);
  await expect(run.put("a", 3)).rejects.toThrow(STOPPED);
});

test("a backup that is restored again stops alongside the commands of its first successor", async () => {
  await using run = await start();
  await run.put("a", 1);
  const backup = await run.backUp();
  await startRestored(run, backup());
  await run.put("a", 2);
  await run.cluster.pass(3_000);
  await startRestored(run, backup());
  await expect(run.put("a", 3)).rejects.toThrow(STOPPED);
});

test("commands that were given up once do not stop a later restore", async () => {
  await using run = await start();
  await run.put("a", 1);
  const backup = await run.backUp();
  await run.put("a", 2);
  run.archivers.pop();
  await startRestored(run, backup());
  await run.put("a", 3);
  run.archivers.push(1);
  await run.cluster.deploy(1, machines);
  await assign(run);
  await startRestored(run, (await run.backUp())());
  await run.put("a", 4);
});

test("a second restore does not follow an unused cluster past the commands that it overlooked", async () => {
  await using old = await start();
  await old.put("a", 1);
  const stale = await copyArchive(old.disk);
  await old.put("a", 2);
  const fresh = await copyArchive(old.disk);
  await old.cluster.end();
  const archivers: number[] = [];
  await using run = await start({ disk: stale, archivers });
  await run.cluster.pass(10_000);
  archivers.push(1);
  await startRestored(run, await restore(stale));
  await run.cluster.pass(3_000);
  await expect(restoreFreshest([stale, fresh])).rejects.toThrow("To keep those commands");
});

test("a recovery objects to a disk that lacks a command in the tail", async () => {
  await using run = await start();
  await run.put("a", 1);
  failRangeFiles(run.disk);
  await run.put("a", 2);
  const disk = await copyArchive(run.disk);
  const [base = expect.fail("no base")] = (await listBases(disk, ARCHIVE)).bases;
  const from = toHistoryEnd(base).feeds;
  const origin = { clusterId: "new", parentId: base.clusterId, from, seen: [] };
  const survivor = { origin, earlier: [], entry: 1_000 };
  const { objections } = await compareWithDisk([{ disk, root: ARCHIVE }], survivor);
  expect(objections).toEqual([expect.stringContaining("1 command of machine a")]);
});
