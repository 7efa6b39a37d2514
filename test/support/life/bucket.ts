/** The copy of an archive in object storage, which outlives the archive's volume. */
import { BASES_FOLDER, VANISHED_FILE } from "../../../src/app/archive/files/bases.ts";
import { removeIfExists } from "../../../src/lib/disk/disk.ts";
import { ARCHIVE, copyArchive, listPaths, writeFile } from "../disk/archives.ts";
import { checkEnd, noteBases, waitForArchives, waitForBase } from "./checks.ts";
import { type Deployment, PODS, Volume } from "./deployment.ts";
import { loseOneDisk } from "./disasters.ts";
import { restore } from "./restores.ts";
import { emptyDisks, restoreEnd, resume } from "./succession.ts";

/** Replaces an archive's volume or its whole machine. The copy keeps its destination. */
export async function replaceArchiveVolume(life: Deployment, pod: number): Promise<void> {
  const { prng } = life;
  const bucket = new Volume();
  if (prng.chance(0.7)) await waitForBase(life);
  await upload(life, pod, bucket);
  life.crash(pod);
  life.volumes.set(pod, new Volume());
  await (prng.chance(0.5) ? loseOneDisk(life, pod) : confirmVanished(life, pod));
  await waitForArchives(life);
  await upload(life, pod, bucket);
  checkEnd(life, await restore([bucket.disk]), [bucket]);
  if (prng.chance(0.6)) return;

  // The whole site is lost, so the copy is all that remains.
  await emptyDisks(life);
  for (const id of PODS) life.volumes.set(id, new Volume());
  await resume(life, await restoreEnd(life, [bucket], "complete"));
}

/** Starts a pod that finds its archive empty, and deletes the marker that it leaves. */
async function confirmVanished(life: Deployment, pod: number): Promise<void> {
  const { cluster } = life;
  await life.deploy(pod);
  await cluster.until("the pod has a base", () => cluster.node(pod).status().archive?.ranges[0]);
  const { disk } = life.volumeOf(pod);
  await disk.remove(`${ARCHIVE}/${BASES_FOLDER}/${VANISHED_FILE}`);
  await disk.syncDirectory(`${ARCHIVE}/${BASES_FOLDER}`);
}

/** Does what the manual's rclone script does: it overwrites files, and deletes none. */
async function upload(life: Deployment, pod: number, bucket: Volume): Promise<void> {
  await noteBases(life);
  const volume = life.volumeOf(pod);
  const disk = await copyArchive(volume.disk);
  for (const path of await listPaths(disk)) {
    if (!/\.(backup|changes|range)$/.test(path)) continue;
    await removeIfExists(bucket.disk, path);
    await writeFile(bucket.disk, path, disk.bytesOf(path));
  }
  bucket.inherit(volume);
}
