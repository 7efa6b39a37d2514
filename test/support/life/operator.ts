/** The steps of the recovery manual, on simulated disks. */
import assert from "node:assert/strict";
import { readBackup } from "../../../src/app/archive/backup.ts";
import { assignArchive } from "../../../src/app/archive/writing/assign.ts";
import { listIfExists } from "../../../src/lib/disk/disk.ts";
import { oldPlace } from "../../../src/paxos/storage/offline/replaced-directory.ts";
import { StateFileReader } from "../../../src/recovery/backup-file.ts";
import {
  type ApplicationBackup,
  restoreApplication,
} from "../../../src/recovery/restore-application.ts";
import { DIRECTORY } from "../../../src/testing/failover/node.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { ARCHIVE } from "../disk/archives.ts";
import { type Deployment, PODS } from "./deployment.ts";
import type { NextNumbers } from "./numbers.ts";
import { LIMITS, type Outcome, type Records, runWithRecords } from "./records.ts";

/** @param known the numbers that the sources of `restored` are certain to have */
export function createDataDisk(
  life: Deployment,
  restored: ApplicationBackup,
  records: Records,
  known: NextNumbers = new Map(),
): Promise<Outcome<FaultyDisk>> {
  const disk = new FaultyDisk();
  return runWithRecords(life, records, known, async (since) => {
    assert.deepEqual(await listIfExists(disk, DIRECTORY), [], "a refusal has written nothing");
    await restoreApplication(DIRECTORY, restored, since, { disk, nowMs: life.nowMs });
    return disk;
  });
}

export async function createDrillDisk(life: Deployment, restored: ApplicationBackup) {
  const disk = new FaultyDisk();
  const since = { ...LIMITS, skip: 0, drill: true };
  await restoreApplication(DIRECTORY, restored, since, { disk, nowMs: life.nowMs });
  return disk;
}

/** Deletes the files that a recovery has set aside. */
export async function deleteOldFiles(disk: FaultyDisk): Promise<void> {
  for (const folder of ["/log", "/snapshots", ""].map((name) => oldPlace(DIRECTORY) + name)) {
    for (const name of await listIfExists(disk, folder)) await disk.remove(`${folder}/${name}`);
    await disk.syncDirectory(folder);
  }
}

/** Takes a backup, and returns a function that reads the file. */
export async function takeBackup(life: Deployment): Promise<() => ApplicationBackup> {
  const file: Uint8Array[] = [];
  for await (const bytes of readBackup((await life.findLeader()).log)) file.push(bytes);
  return () => {
    const reader = new StateFileReader({ keepsMachines: true });
    for (const bytes of file) reader.push(bytes);
    const { tables, application = assert.fail("the backup has no machines") } = reader.finish();
    return { tables, application };
  };
}

/** Starts all pods, makes each a voter, and removes the members whose disks are lost. */
export async function regrow(life: Deployment): Promise<void> {
  const { cluster } = life;
  for (const pod of PODS) if (!cluster.isRunning(pod)) await life.deploy(pod);
  await cluster.until("the pods are the voters", async () => {
    await cluster.pass(100);
    const { log } = await life.findLeader();
    const hosts = log.hosts();
    const disks = PODS.map((pod) => cluster.node(pod).log.status().storageId);
    const lost = hosts.find(({ storageId }) => !disks.includes(storageId));
    const learner = hosts.find(({ isVoter }) => !isVoter);
    if (lost !== undefined) await log.changeMembers({ type: "remove", id: lost.id });
    else if (learner !== undefined) await log.changeMembers({ type: "promote", id: learner.id });
    return lost === undefined && learner === undefined && hosts.length === PODS.length;
  });
}

/** Assigns the archive of each pod that has a problem with it, until the pods have none. */
export async function assignArchives(life: Deployment, pods: readonly number[]): Promise<void> {
  for (const pod of pods) {
    await life.cluster.until(`pod ${pod} continues its archive`, async () => {
      const { archive, clusterId = "" } = life.cluster.node(pod).status();
      const { problem, ranges = [] } = archive ?? {};
      if (problem !== undefined) {
        await assignArchive(life.volumeOf(pod).disk, ARCHIVE, clusterId);
        await life.cluster.pass(1_500);
      }
      return problem === undefined && ranges.length > 0;
    });
  }
}
