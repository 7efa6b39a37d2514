/** The steps of the recovery manual, on simulated disks. */
import assert from "node:assert/strict";
import { readBackup } from "../../../src/app/archive/backup.ts";
import { assignArchive } from "../../../src/app/archive/writing/assign.ts";
import { listIfExists } from "../../../src/lib/disk/disk.ts";
import { oldPlace } from "../../../src/paxos/storage/offline/replaced-directory.ts";
import { StateFileReader } from "../../../src/recovery/backup-file.ts";
import type { GrantedSince } from "../../../src/recovery/plan.ts";
import {
  type ApplicationBackup,
  restoreApplication,
} from "../../../src/recovery/restore-application.ts";
import { DIRECTORY } from "../../../src/testing/failover/node.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { ARCHIVE } from "../disk/archives.ts";
import { type Deployment, PODS } from "./deployment.ts";
import type { NextNumbers } from "./numbers.ts";

/** What the operator knows about the issued numbers. Without records, nothing is skipped. */
export type Records = "complete" | "short list" | "small margin" | "none";
export const TOO_LOW: readonly Records[] = ["short list", "small margin", "none"];
/** A short list lacks this many numbers of each sequence. */
const UNLISTED = 2n;

export function drawRecords(life: Deployment): Records {
  return life.prng.chance(0.4) ? "complete" : life.pick(TOO_LOW);
}

/** Returns the operator's list, which is empty if there is only a margin. */
export function listRecords(life: Deployment, records: Records): NextNumbers {
  const { received } = life.model.numbers;
  if (records === "complete") return received;
  if (records !== "short list") return new Map();
  return new Map([...received].map(([key, next]) => [key, next > UNLISTED ? next - UNLISTED : 1n]));
}

export function toGrantedSince(life: Deployment, records: Records): GrantedSince {
  const limits = { leaseTtlCeiling: 1_000, windowAhead: 400 };
  if (records === "none") return { ...limits, skip: 0 };
  if (records === "small margin") return { ...limits, skip: 1 };
  const sequences = [...listRecords(life, records)].map(([key, next], at) => ({
    line: at + 1,
    key,
    next,
  }));
  return { ...limits, list: { name: "records", sequences } };
}

export async function createDataDisk(
  life: Deployment,
  restored: ApplicationBackup,
  records: Records,
  { drill = false } = {},
) {
  const disk = new FaultyDisk();
  const since = { ...toGrantedSince(life, records), drill };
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
