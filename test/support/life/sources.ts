/**
 * Restores whose sources differ in what they know: the latest numbers from `getSeq`, and the orders
 * of the hand-written machine, which only base backups have.
 */
import assert from "node:assert/strict";
import { checkEnd, waitForArchives, waitForBase } from "./checks.ts";
import { type Deployment, PODS } from "./deployment.ts";
import { recoverFrom } from "./disasters.ts";
import { findHighest } from "./numbers.ts";
import { createDataDisk, takeBackup } from "./operator.ts";
import { drawRecords } from "./records.ts";
import { restore } from "./restores.ts";
import { emptyDisks, listKnown, restoreEnd, resume } from "./succession.ts";

/** Closes the nodes one after the other, so that the last one has no quorum. Nothing may be lost. */
export async function restoreAfterShutdown(life: Deployment, pod: number): Promise<void> {
  const { cluster, model } = life;
  await life.call(1);
  await life.takeNumbers(3);
  await life.order();
  const order = [pod, ...PODS.filter((id) => id !== pod)];
  const isShared = life.listVolumes().length < PODS.length;
  for (const id of order) {
    await cluster.node(id).close();
    cluster.kill(id);
  }
  if (!isShared) life.volumeOf(pod).promise(model.events, model.grants);
  await emptyDisks(life);
  const given = life.listVolumes(life.prng.chance(0.7) ? PODS : [pod]);
  const { events } = model;
  const successor = await restoreEnd(life, given, drawRecords(life));
  if (!isShared) {
    assert.deepEqual(successor.kept, events, "a restore after a shutdown has everything");
    life.reached.add("a shutdown saves the orders");
  }
  await resume(life, successor);
}

/** Crashes with orders that no base has. The refused operator accepts that, or uses a disk. */
export async function restoreAfterCrash(life: Deployment, pod: number): Promise<void> {
  await archiveNumbers(life);
  const given = life.listVolumes();
  const { isLossAccepted } = await restore(given.map(({ disk }) => disk));
  if (isLossAccepted && life.prng.chance(0.5)) {
    life.reached.add("a disk saves the orders");
    return recoverFrom(life, pod, given, drawRecords(life));
  }
  await emptyDisks(life);
  await resume(life, await restoreEnd(life, given, drawRecords(life)));
}

/** Restores a backup file together with the archives, which may have a later base. */
export async function restoreBackupWithArchives(life: Deployment): Promise<void> {
  const { model, prng } = life;
  await life.order();
  const readFile = await takeBackup(life);
  const backedUp = model.numbers.floor;
  await (prng.chance(0.6) ? archiveNumbers(life) : waitForArchives(life));
  if (prng.chance(0.3)) await waitForBase(life);
  await emptyDisks(life);
  const given = life.listVolumes();
  const restored = await restore(
    given.map(({ disk }) => disk),
    undefined,
    readFile,
  );
  const kept = checkEnd(life, restored, given);
  const inFiles = findHighest([backedUp, listKnown(kept, given)]);
  const { result, stated } = await createDataDisk(life, restored, drawRecords(life), inFiles);
  life.cluster.swapDisk(1, result);
  life.reached.add("an old backup is continued by archives");
  if (restored.isLossAccepted) life.reached.add("lost orders are accepted");
  await resume(life, { first: [1], startedMs: life.nowMs, kept, given, known: [backedUp, stated] });
}

/** Takes tickets of a new key and places an order, and waits until the archives cover that time. */
async function archiveNumbers(life: Deployment): Promise<void> {
  await life.takeTickets(3, life.addTicketKey());
  await life.order();
  await waitForArchives(life);
}
