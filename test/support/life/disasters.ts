/** The losses of disks, and the restores and recoveries that follow them. */
import assert from "node:assert/strict";
import { compareWithDisk } from "../../../src/app/archive/reading/freshest.ts";
import { recover } from "../../../src/recovery/quorum-loss/recover.ts";
import { silentReporter } from "../../../src/recovery/reporter.ts";
import { DIRECTORY } from "../../../src/testing/failover/node.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { ARCHIVE, copyArchive, restore, restoreFreshest } from "../disk/archives.ts";
import {
  allowRefusal,
  checkEnd,
  checkProduction,
  checkTime,
  listLost,
  notePromises,
  readProduction,
  waitForArchives,
} from "./checks.ts";
import { type Deployment, KEEP_MS, PODS, type Volume } from "./deployment.ts";
import { type Event, findIncluded } from "./model.ts";
import {
  assignArchives,
  createDataDisk,
  deleteOldFiles,
  regrow,
  takeBackup,
  toGrantedSince,
} from "./operator.ts";

export async function loseOneDisk(life: Deployment, pod: number): Promise<void> {
  life.crash(pod);
  life.cluster.swapDisk(pod, new FaultyDisk());
  await life.call();
  await regrow(life);
}

/** Recovers from the disk of `pod`, or restores the archives if the command advises that. */
export async function loseTwoDisks(life: Deployment, pod: number): Promise<void> {
  const disk = await loseDisks(life, pod);
  const given = life.prng.chance(0.6) ? listVolumes(life) : [];
  const places = given.map((volume) => ({ disk: volume.disk, root: ARCHIVE }));
  try {
    await recover({
      dataDir: DIRECTORY,
      since: toGrantedSince(life, "complete"),
      compareArchives: (inheritance) => compareWithDisk(places, inheritance),
      onDisk: async () => undefined,
      reporter: silentReporter,
      oldMachinesAreOff: true,
      readTls: async () => undefined,
      simulated: { disk, nowMs: life.nowMs },
    });
  } catch (error) {
    if (!String(error).includes("tsoracle import")) throw error;
    return restoreEnd(life, given);
  }
  await deleteOldFiles(disk);
  const startedMs = life.nowMs;
  life.cluster.swapDisk(pod, disk);
  await life.deploy(pod);
  const kept = findIncluded(life.model.events, await readProduction(life));
  assert.deepEqual(listLost(life, kept, given), [], "a recovery has every archived command");
  await resume(life, { startedMs, kept, given });
}

/** Restores all archives or, in a hurry, only that of `pod`. */
export async function loseAllDisks(life: Deployment, pod: number): Promise<void> {
  const { cluster } = life;
  await loseDisks(life, pod);
  for (const id of PODS) await life.deploy(id);
  await cluster.pass(3_000);
  assert.equal(cluster.leader, undefined, "empty pods next to archives found no cluster");
  assert.match(cluster.node(pod).status().problems.join(), /restore/);
  for (const id of PODS) cluster.kill(id);
  await restoreEnd(life, life.prng.chance(0.6) ? listVolumes(life) : [life.volumeOf(pod)]);
}

/**
 * Restores an earlier point and keeps running. A backup file from before it is tried afterwards.
 */
export async function restorePoint(life: Deployment, pod: number): Promise<void> {
  await checkProduction(life);
  const backup = await takeBackup(life);
  const backupMs = life.nowMs;
  await life.call(4);
  await waitForArchives(life);
  await life.cluster.pass(1_000);
  const given = listVolumes(life);
  const earliestMs = life.prng.chance(0.5) ? backupMs : life.nowMs - KEEP_MS;
  const ms = life.pick([...life.volumeOf(pod).promisedTimes].filter((each) => each > earliestMs));
  const disks = given.map(({ disk }) => disk);
  if (life.hasWrongTimes && !(await restoreFreshest(disks, new Date(ms)).catch(allowRefusal))) {
    return;
  }
  for (const id of PODS) life.cluster.swapDisk(id, new FaultyDisk());
  await life.cluster.pass(10);
  const restored = await restoreFreshest(disks, new Date(ms));
  const kept = checkTime(life, restored, ms, given);
  life.cluster.swapDisk(1, await createDataDisk(life, restored, "none"));
  await resume(life, { startedMs: life.nowMs, kept, given });
  await waitForArchives(life);
  const volume = life.volumeOf(pod);
  const withFile = await restore(await copyArchive(volume.disk), undefined, backup).catch(
    allowRefusal,
  );
  if (withFile !== undefined) checkEnd(life, withFile, [volume]);
}

/** Stops all pods, possibly `pod` first, and empties their data volumes. Returns its old disk. */
async function loseDisks(life: Deployment, pod: number): Promise<FaultyDisk> {
  if (life.prng.chance(0.6)) life.crash(pod);
  await life.call(3);
  notePromises(life);
  for (const id of PODS) life.crash(id);
  const disks = PODS.map((id) => life.cluster.swapDisk(id, new FaultyDisk()));
  await life.cluster.pass(10);
  return disks[pod - 1] ?? assert.fail("every pod has a disk");
}

async function restoreEnd(life: Deployment, given: readonly Volume[]): Promise<void> {
  const restored = await restoreFreshest(given.map(({ disk }) => disk));
  const kept = checkEnd(life, restored, given);
  life.cluster.swapDisk(1, await createDataDisk(life, restored, "complete"));
  await resume(life, { startedMs: life.nowMs, kept, given });
}

interface NewCluster {
  readonly startedMs: number;
  readonly kept: readonly Event[];
  /** The archives that the operator passed to the command. */
  readonly given: readonly Volume[];
}

/** Grows the new cluster. A member whose archive was overlooked must report what only it has. */
async function resume(life: Deployment, { startedMs, kept, given }: NewCluster): Promise<void> {
  const overlooked = PODS.filter((pod) => !given.includes(life.volumeOf(pod)));
  const lost = overlooked.map((pod) => ({
    pod,
    events: listLost(life, kept, [life.volumeOf(pod)]),
  }));
  life.model.beginCluster(startedMs, kept);
  const version = 1 + kept.filter(({ kind }) => kind === "migration").length;
  life.release = { ...life.release, version };
  life.reconnect();
  await regrow(life);
  for (const { pod, events } of lost.filter(({ events }) => events.length > 0)) {
    const problem = await life.cluster.until(`pod ${pod} reports lost commands`, () => {
      const reported = life.cluster.node(pod).status().archive?.problem ?? "";
      return reported.includes("this data lacks") && reported;
    });
    const [, first = "1", last = "0"] = /numbers (\d+) to (\d+)/.exec(problem) ?? [];
    const [, unread = "0"] = /the (\d+) that only a base backup has/.exec(problem) ?? [];
    const unnamed = events.filter(({ number }) => number < BigInt(first) || number > BigInt(last));
    assert(
      unnamed.length <= Number(unread),
      `a member accounts for every lost command: ${problem}`,
    );
  }
  await assignArchives(life, overlooked);
}

function listVolumes(life: Deployment): readonly Volume[] {
  return [...new Set(life.volumes.values())];
}
