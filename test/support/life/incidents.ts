/** The failures, deploys and mistakes that a cluster survives. */
import assert from "node:assert/strict";
import { readBaseBackup } from "../../../src/app/archive/files/base-backup.ts";
import { listBases } from "../../../src/app/archive/files/base-list.ts";
import { DAY_MS } from "../../../src/lib/platform/format.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { ARCHIVE, copyArchive, listPaths, writeFile } from "../disk/archives.ts";
import { allowRefusal, checkArchive, checkEnd, notePromises, omitAccepted } from "./checks.ts";
import { type Deployment, KEEP_MS, PODS, Volume } from "./deployment.ts";
import { findIncluded } from "./model.ts";
import type { Release } from "./releases.ts";
import { restore } from "./restores.ts";

/** "An archive restores every point in its range" allows a minute to notice a damaged file. */
const NOTICE_MS = 61_000;

export async function kill(life: Deployment, pod: number): Promise<void> {
  const { disk } = life.volumeOf(pod);
  let writes = life.prng.below(12);
  if (life.prng.chance(0.5)) life.crash(pod);
  disk.before = ({ name }) => {
    if (/^(read|list)/.test(name) || writes-- !== 0) return;
    life.fired.crashesAtWrite += 1;
    life.crash(pod);
  };
  await life.call(3);
  disk.before = undefined;
}

export async function partition(life: Deployment, pod: number): Promise<void> {
  life.cluster.partition(pod, 2_500);
  await life.call(3);
}

export async function age(life: Deployment): Promise<void> {
  await life.cluster.skip(life.prng.pick([0.4, 1.1]) * KEEP_MS);
  life.reconnect();
}

export async function fillVolume(life: Deployment, pod: number): Promise<void> {
  const { disk } = life.volumeOf(pod);
  disk.capacityBytes = 2 ** 40;
  disk.capacityBytes -= (await disk.freeBytes(ARCHIVE)) - life.prng.below(3_000);
  await life.call(4);
  const problems = life.runningPods.map((id) => life.cluster.node(id).status().archive?.problem);
  if (problems.some((problem) => problem?.includes("ENOSPC"))) life.fired.fullVolumes += 1;
  notePromises(life);
  await checkArchive(life, pod);
  disk.capacityBytes = Number.POSITIVE_INFINITY;
}

export async function damageFile(life: Deployment, pod: number): Promise<void> {
  const volume = life.volumeOf(pod);
  const { disk } = volume;
  const path = life.pick((await listPaths(disk)).filter((each) => !each.endsWith(".tmp")));
  if (life.prng.chance(0.5)) await disk.remove(path);
  else disk.truncate(path, life.prng.below(Math.max(1, disk.bytesOf(path).length)));
  volume.forgetPromises();
  await life.call(life.prng.below(2));
  await life.cluster.skip(NOTICE_MS);
  await life.cluster.pass(2_000);
}

export async function turnClock(life: Deployment, pod: number): Promise<void> {
  const { cluster, prng } = life;
  const ms = prng.pick([DAY_MS, 30 * DAY_MS, -DAY_MS]);
  const activity = prng.pick(["nothing", "nothing", "calls", "restart"]);
  life.hasWrongTimes ||= activity !== "nothing";
  cluster.turnClock(pod, ms);
  await cluster.pass(400);
  if (activity === "restart") await life.deploy(pod);
  if (activity !== "nothing") await life.call();
  await cluster.skip(5_000);
  await cluster.pass(400);
  cluster.turnClock(pod, -ms);
  await cluster.pass(400);
}

export function migrate(life: Deployment): Promise<void> {
  return rollOut(life, { ...life.release, version: life.release.version + 1 });
}

export function addMachine(life: Deployment): Promise<void> {
  return rollOut(life, { ...life.release, hasC: true });
}

/** Retires `b` on a follower while the others still call it, and then completes or undoes that. */
export async function retire(life: Deployment): Promise<void> {
  if (life.release.isBRetired) return rollOut(life, { ...life.release, isBRetired: false });
  const leader = await life.cluster.serves();
  const pod = life.pick(PODS.filter((id) => id !== leader));
  const retiring = { ...life.release, isBRetired: true };
  await life.deploy(pod, retiring);
  await life.cluster.pass(1_500);
  if (life.cluster.leader === leader) await life.put("b", life.cluster.node(leader));
  await life.put("a");
  await life.cluster.pass(500);
  notePromises(life);
  await checkArchive(life, pod);
  await (life.prng.chance(0.5) ? rollOut(life, retiring) : life.deploy(pod));
}

export async function revert(life: Deployment, pod: number): Promise<void> {
  const node = life.cluster.node(pod);
  await life.put("a");
  const purgedMs = life.nowMs;
  await Object(node.machines).a.purge();
  life.note("purge", purgedMs);
  const { cursor = "" } = await node.scan("a");
  const revertedMs = life.nowMs;
  await node.revert("a", cursor);
  life.note("revert", revertedMs);
}

/** Gives a pod the directory of another member, or temporarily that of another deployment. */
export async function shareDirectory(life: Deployment, pod: number): Promise<void> {
  const own = life.volumeOf(pod);
  const mount = async (volume: Volume) => {
    life.volumes.set(pod, volume);
    await life.deploy(pod);
  };
  if (life.prng.chance(0.4)) return mount(life.volumeOf(life.pick(PODS)));
  const foreign = new Volume();
  const stranger = await life.startOutsider(new FaultyDisk(), foreign, { init: true });
  await life.useOutsider(stranger);
  await life.cluster.until("the stranger has a base", () => stranger.status().archive?.ranges[0]);
  await mount(foreign);
  await life.call();
  if (life.prng.chance(0.5)) await stranger.close();
  await life.cluster.pass(1_500);
  await checkArchive(life, pod);
  await life.cluster.until(
    "the pod says that it is not archived",
    () => life.cluster.node(pod).status().archive?.problem,
  );
  const writers = (await listBases(foreign.disk, ARCHIVE)).bases.map(({ clusterId }) => clusterId);
  assert.equal(new Set(writers).size, 1, "only the stranger writes to its archive");
  await stranger.close();
  await mount(own);
}

/** Copies the files of an archive one by one, while its node writes. */
export async function copyLiveArchive(life: Deployment, pod: number): Promise<void> {
  const volume = life.volumeOf(pod);
  const copy = new FaultyDisk();
  const isAsDocumented = life.prng.chance(0.4);
  for (const wantsRanges of [isAsDocumented, !isAsDocumented]) {
    const current = await copyArchive(volume.disk);
    for (const path of await listPaths(current)) {
      if (path.endsWith(".range") === wantsRanges) {
        await writeFile(copy, path, current.bytesOf(path));
      }
    }
    await life.call();
  }
  try {
    checkEnd(life, await restore([copy]), [volume]);
  } catch (error) {
    // archive.md, "Copy an archive to object storage": only a copy in that order is complete.
    if (isAsDocumented) throw error;
    allowRefusal(error);
    if (!life.hasWrongTimes) await checkShortCopy(life, copy);
  }
}

/** Steps back from the end of a short copy, to the first time that it restores. */
async function checkShortCopy(life: Deployment, copy: FaultyDisk): Promise<void> {
  const { events } = life.model;
  const base = (await listBases(copy, ARCHIVE)).bases.at(-1);
  const startMs = base?.fromMs ?? 0;
  const times = [startMs, ...events.map(({ fromMs }) => fromMs).filter((ms) => ms > startMs)];
  for (const ms of times.toReversed().filter((each) => !life.model.isDisputed(each))) {
    const restored = await restore([copy], new Date(ms)).catch(allowRefusal);
    if (restored === undefined) continue;
    const allowed = events.filter(({ fromMs }) => fromMs <= ms);
    const included = findIncluded(allowed, restored.readTable);
    // "An archive restores every point in its range" excepts the moments in which a base was taken,
    // if no later change is left.
    const backup = base && ms === startMs ? await readBaseBackup(copy, ARCHIVE, base) : undefined;
    const completeBeforeMs = backup?.application.exportedAtMs ?? ms;
    const earlier = allowed.filter((event) => event.throughMs < completeBeforeMs);
    const missing = omitAccepted(restored, earlier).filter((event) => !included.includes(event));
    assert.deepEqual(missing, [], "a short copy has every command before a time that it restores");
    return;
  }
}

export async function rollOut(life: Deployment, release: Release): Promise<void> {
  const { cluster, nowMs } = life;
  for (const pod of life.prng.chance(0.5) ? PODS : PODS.toReversed()) {
    life.crash(pod);
    await life.deploy(pod, release);
    await cluster.pass(life.prng.pick([100, 700]));
  }
  await cluster.until("the release is active", () =>
    PODS.every((pod) =>
      [...cluster.node(pod).parts.application.machines.values()].every(
        ({ machine }) => machine.state.active.version === machine.definition.version,
      ),
    ),
  );
  if (release.version > life.release.version) life.note("migration", nowMs, -release.version);
  life.release = release;
  await cluster.pass(2);
}
