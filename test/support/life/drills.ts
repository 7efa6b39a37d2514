/** Drills that run with production's archive directories. None may stop production. */
import assert from "node:assert/strict";
import { checkArchive, waitForArchives } from "./checks.ts";
import { type Deployment, PODS } from "./deployment.ts";
import { assignArchives, createDataDisk, createDrillDisk } from "./operator.ts";
import { restore } from "./restores.ts";
import { emptyDisks, isRefused, restoreEnd, resume } from "./succession.ts";

/** Starts an unmarked drill with the archive of a pod, which is down for part of that time. */
export async function startDrill(life: Deployment, pod: number): Promise<void> {
  const { cluster, prng } = life;
  const volume = life.volumeOf(pod);
  const isDownFirst = prng.chance(0.3);
  if (isDownFirst) cluster.kill(pod);
  const { result: data } = await createDataDisk(life, await restore([volume.disk]), "none");
  if (prng.chance(0.7)) await life.call();
  const drill = await life.startOutsider(data, volume);
  // Without the mark, the drill itself stops if the archive has later numbers ("Outdated data
  // issues nothing").
  await isRefused(life.useOutsider(drill));
  if (!isDownFirst) await waitForArchives(life);
  cluster.kill(pod);
  await cluster.skip(10_000);
  await cluster.pass(1_500);
  await life.heal();
  await life.call();
  await cluster.pass(1_500);
  await checkArchive(life, pod);
  if (!isDownFirst) {
    const problem = drill.status().archive?.problem;
    assert(problem, "a drill refuses an archive that production has written since the restore");
  }
  await drill.close();
  if (isDownFirst) await assignArchives(life, PODS);
}

/** Starts a marked drill with the archive of a pod, while that pod or all of production is down. */
export async function startMarkedDrill(life: Deployment, pod: number): Promise<void> {
  const { cluster, prng } = life;
  const volume = life.volumeOf(pod);
  const restored = await restore([volume.disk]);
  const data = await createDrillDisk(life, restored);
  if (prng.chance(0.5)) await waitForArchives(life);
  const isDisaster = prng.chance(0.3);
  if (isDisaster) await emptyDisks(life);
  else life.crash(pod);
  const drill = await life.startOutsider(data, volume);
  await life.useOutsider(drill);
  await cluster.pass(1_500);
  if (isDisaster) await resume(life, await restoreEnd(life, life.listVolumes(), "complete"));
  await life.heal();
  // Production continues its archives without an assignment, while the drill still runs.
  await waitForArchives(life);
  await drill.close();
}
