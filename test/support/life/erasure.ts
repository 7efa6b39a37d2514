/** A deleted value must leave every disk in time, whatever the cluster has been through. */
import assert from "node:assert/strict";
import { DIRECTORY } from "../../../src/testing/failover/node.ts";
import type { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { copyArchive, listPaths } from "../disk/archives.ts";
import { waitForArchives } from "./checks.ts";
import { type Deployment, ERASE_MS, PODS } from "./deployment.ts";
import { rollOut } from "./incidents.ts";

const SECRET = "personal data";
/** The time passes in jumps of this length, after each of which the nodes reconnect and work. */
const JUMP_MS = ERASE_MS / 20;

export async function eraseRow(life: Deployment): Promise<void> {
  const { cluster, prng, release } = life;
  const machine = release.isBRetired ? "a" : prng.pick(["a", "b"]);
  const commands = Object((await life.findLeader()).machines)[machine];
  await commands.remember(SECRET);
  await waitForArchives(life);
  assert.notDeepEqual(await searchArchives(life), [], "the search finds a stored value");
  assert.equal(await commands.forget(), SECRET);
  const dueAt = cluster.now + ERASE_MS;
  if (machine === "b" && prng.chance(0.5)) {
    await rollOut(life, { ...release, isBRetired: true });
    await life.heal();
  }
  while (cluster.now < dueAt) {
    await cluster.skip(Math.min(JUMP_MS, dueAt - cluster.now));
    // A base takes several steps of the archiver. Each would otherwise cost a whole jump.
    await cluster.pass(400);
    await cluster.until("every archive has noticed the jump", async () => {
      await cluster.pass(200);
      return PODS.every((pod) => Number(cluster.node(pod).status().archive?.lagMs) < JUMP_MS);
    });
  }
  life.reconnect();
  assert.deepEqual(await searchArchives(life), [], "no archive has an erased value");
  for (const pod of PODS) {
    const disk = life.takeDisk(pod);
    for (const folder of [`${DIRECTORY}/log`, `${DIRECTORY}/snapshots`]) {
      const paths = (await disk.list(folder)).map((name) => `${folder}/${name}`);
      assert.deepEqual(search(disk, paths), [], `pod ${pod} has no erased value`);
    }
    cluster.swapDisk(pod, disk);
  }
}

async function searchArchives(life: Deployment): Promise<readonly string[]> {
  const found: string[] = [];
  for (const volume of life.listVolumes()) {
    const disk = await copyArchive(volume.disk);
    found.push(...search(disk, await listPaths(disk)));
  }
  return found;
}

function search(disk: FaultyDisk, paths: readonly string[]): readonly string[] {
  return paths.filter((path) => Buffer.from(disk.bytesOf(path)).includes(SECRET));
}
