/** The losses of disks, and the restores and recoveries that follow them. */
import assert from "node:assert/strict";
import { compareWithDisk } from "../../../src/app/archive/reading/freshest.ts";
import { instantiate } from "../../../src/app/node/open.ts";
import { ExitError } from "../../../src/lib/base/exit-codes.ts";
import type { GrantedSince } from "../../../src/recovery/plan.ts";
import { recover } from "../../../src/recovery/quorum-loss/recover.ts";
import { silentReporter } from "../../../src/recovery/reporter.ts";
import { DIRECTORY } from "../../../src/testing/failover/node.ts";
import type { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { ARCHIVE } from "../disk/archives.ts";
import {
  allowRefusal,
  checkEnd,
  checkProduction,
  checkRefusal,
  checkTime,
  listLost,
  listTimes,
  notePromises,
  omitAccepted,
  readProduction,
  waitForArchives,
} from "./checks.ts";
import { type Deployment, KEEP_MS, PODS, type Volume } from "./deployment.ts";
import { findIncluded } from "./model.ts";
import { createDataDisk, deleteOldFiles, regrow, takeBackup } from "./operator.ts";
import { allowUsageError, drawRecords, LIMITS, type Records, runWithRecords } from "./records.ts";
import { LEDGER, toOptions } from "./releases.ts";
import { restore } from "./restores.ts";
import { emptyDisks, listKnown, restoreEnd, resume } from "./succession.ts";

export async function loseOneDisk(life: Deployment, pod: number): Promise<void> {
  life.crash(pod);
  life.takeDisk(pod);
  await life.call();
  await regrow(life);
}

export async function loseTwoDisks(life: Deployment, pod: number): Promise<void> {
  await makeLastCalls(life, pod);
  await recoverFrom(life, pod, life.prng.chance(0.6) ? life.listVolumes() : [], drawRecords(life));
}

/** Recovers from the disk of `pod`, or restores the given archives if the command refuses. */
export async function recoverFrom(
  life: Deployment,
  pod: number,
  given: readonly Volume[],
  records: Records,
): Promise<void> {
  const survivor = (await emptyDisks(life)).get(pod) ?? assert.fail();
  // Trials on copies, without a list, tell the causes of a refusal apart.
  const isRefused = async (acceptOutdated: readonly string[]) => {
    const copy = survivor.powerCut("keeps");
    const trial = runRecover(life, copy, given, acceptOutdated, { ...LIMITS, skip: 0 });
    return (await trial.catch(allowUsageError)) instanceof ExitError;
  };
  const isLossAccepted = given.length > 0 && (await isRefused([]));
  // application-recovery.md, "The procedure": if an archive is fresher, it is restored instead.
  if (isLossAccepted && (await isRefused([LEDGER]))) {
    return resume(life, await restoreEnd(life, given, records));
  }
  const disk = survivor.kill();
  const { stated } = await runWithRecords(life, records, listKnown([], given), (since) =>
    runRecover(life, disk, given, isLossAccepted ? [LEDGER] : [], since),
  );
  await deleteOldFiles(disk);
  const startedMs = life.nowMs;
  life.cluster.swapDisk(pod, disk);
  await life.deploy(pod);
  const kept = findIncluded(life.model.events, await readProduction(life));
  const lost = omitAccepted({ isLossAccepted }, listLost(life, kept, given));
  assert.deepEqual(lost, [], "a recovery has every archived command");
  checkRefusal({ isLossAccepted }, life.model.events, kept);
  await resume(life, { first: [pod], startedMs, kept, given, known: [stated], isLossAccepted });
}

function runRecover(
  life: Deployment,
  disk: FaultyDisk,
  given: readonly Volume[],
  acceptOutdated: readonly string[],
  since: GrantedSince,
) {
  const places = given.map((volume) => ({ disk: volume.disk, root: ARCHIVE }));
  const { release } = life;
  return recover({
    dataDir: DIRECTORY,
    since,
    instances: release.hasLedger ? instantiate(toOptions(release).machines()) : undefined,
    compareArchives: (inheritance) => compareWithDisk(places, inheritance, acceptOutdated),
    onDisk: async () => undefined,
    reporter: silentReporter,
    oldMachinesAreOff: true,
    readTls: async () => undefined,
    simulated: { disk, nowMs: life.nowMs, whoListens: async () => ({ type: "nobody" }) },
  });
}

/** Restores all archives or, in a hurry, only that of `pod`. */
export async function loseAllDisks(life: Deployment, pod: number): Promise<void> {
  const { cluster } = life;
  await makeLastCalls(life, pod);
  await emptyDisks(life);
  for (const id of PODS) await life.deploy(id);
  await cluster.pass(3_000);
  assert.equal(cluster.leader, undefined, "empty pods next to archives found no cluster");
  assert.notDeepEqual(cluster.node(pod).status().problems, []);
  for (const id of PODS) cluster.kill(id);
  const given = life.listVolumes(life.prng.chance(0.6) ? PODS : [pod]);
  await resume(life, await restoreEnd(life, given, drawRecords(life)));
}

/**
 * Restores an earlier point and keeps running. A backup file from before it is tried afterwards.
 */
export async function restorePoint(life: Deployment, pod: number): Promise<void> {
  await checkProduction(life);
  const readFile = await takeBackup(life);
  const backupMs = life.nowMs;
  await life.call(4);
  await waitForArchives(life);
  await life.cluster.pass(1_000);
  const given = life.listVolumes();
  const earliestMs = life.prng.chance(0.5) ? backupMs : life.nowMs - KEEP_MS;
  const ms = life.pick(listTimes(life, life.volumeOf(pod), earliestMs));
  const restoreAll = () =>
    restore(
      given.map(({ disk }) => disk),
      new Date(ms),
    );
  // archive.md, "Limits": a restore refuses a time that a wrong clock has made ambiguous.
  if (life.hasWrongTimes && !(await restoreAll().catch(allowRefusal))) return;
  await emptyDisks(life);
  const restored = await restoreAll();
  const kept = checkTime(life, restored, ms, given);
  life.cluster.swapDisk(1, (await createDataDisk(life, restored, "none")).result);
  await resume(life, { first: [1], startedMs: life.nowMs, kept, given, known: [] });
  await waitForArchives(life);
  const volume = life.volumeOf(pod);
  // The file may be from the discarded history, and histories cannot be merged
  // (application-recovery.md, "If a node refuses its archive").
  const withFile = await restore([volume.disk], undefined, readFile).catch(allowRefusal);
  if (withFile !== undefined) checkEnd(life, withFile, [volume]);
}

/** Makes the calls before a disaster, which `pod` may miss. */
async function makeLastCalls(life: Deployment, pod: number): Promise<void> {
  if (life.prng.chance(0.6)) life.crash(pod);
  await life.call(3);
  await life.takeNumbers(3);
  notePromises(life);
}
