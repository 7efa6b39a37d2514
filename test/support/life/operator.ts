/** The steps of the recovery manual, on simulated disks. */
import assert from "node:assert/strict";
import { readBackup } from "../../../src/app/archive/backup.ts";
import { assignArchive } from "../../../src/app/archive/writing/assign.ts";
import { listIfExists } from "../../../src/disk/disk.ts";
import { oldPlace } from "../../../src/paxos/storage/offline/replaced-directory.ts";
import { StateFileReader } from "../../../src/recovery/backup-file.ts";
import type { GrantedSince } from "../../../src/recovery/plan.ts";
import { restoreApplication } from "../../../src/recovery/restore-application.ts";
import { DIRECTORY } from "../../../src/testing/failover/node.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { ARCHIVE } from "../disk/archives.ts";
import type { Restored } from "./checks.ts";
import { type Deployment, PODS } from "./deployment.ts";
import { SEQUENCE } from "./releases.ts";

/** What the operator knows about the issued numbers. Without records, nothing is skipped. */
export type Records = "complete" | "none";

export function toGrantedSince(life: Deployment, records: Records): GrantedSince {
  const limits = { leaseTtlCeiling: 1_000, windowAhead: 400 };
  if (records === "none") return { ...limits, skip: 0 };
  const sequences = [{ line: 1, key: SEQUENCE, next: life.model.nextNumber }];
  return { ...limits, list: { name: "records", sequences } };
}

export async function createDataDisk(life: Deployment, restored: Restored, records: Records) {
  const disk = new FaultyDisk();
  const since = toGrantedSince(life, records);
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

export async function takeBackup(life: Deployment) {
  const reader = new StateFileReader({ keepsMachines: true });
  for await (const bytes of readBackup((await life.findLeader()).log)) reader.push(bytes);
  const { tables, application = assert.fail("the backup has no machines") } = reader.finish();
  return { tables, application };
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

/** Follows the advice of each pod that refuses its archive, until the pods have no problem. */
export async function assignArchives(life: Deployment, pods: readonly number[]): Promise<void> {
  for (const pod of pods) {
    await life.cluster.until(`pod ${pod} continues its archive`, async () => {
      const { problem, ranges = [] } = life.cluster.node(pod).status().archive ?? {};
      const [, clusterId] = /archive assign \S+ (\w+)/.exec(problem ?? "") ?? [];
      if (clusterId !== undefined) {
        await assignArchive(life.volumeOf(pod).disk, ARCHIVE, clusterId);
        await life.cluster.pass(1_500);
      }
      return problem === undefined && ranges.length > 0;
    });
  }
}
