/** What a less careful operator does in a disaster. */
import assert from "node:assert/strict";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { notePromises, waitForArchives, waitForBase } from "./checks.ts";
import { type Deployment, PODS } from "./deployment.ts";
import { loseOneDisk, recoverFrom } from "./disasters.ts";
import { createDataDisk, takeBackup } from "./operator.ts";
import { drawRecords, TOO_LOW } from "./records.ts";
import { restore } from "./restores.ts";
import { emptyDisks, restoreEnd, resume } from "./succession.ts";

/** Long enough for two nodes to elect a leader and to answer. */
const OLD_NODES_MS = 4_000;
/** Long enough for an archive to be flushed. */
const FLUSH_MS = 1_000;

/** Puts back snapshots of all data volumes, and keeps the archives. */
export function rollBackVolumes(life: Deployment, pod: number): Promise<void> {
  return rollBack(life, pod, []);
}

/** Also rolls back the other pods' archives, so that only `pod` has the evidence. */
export function rollBackMachines(life: Deployment, pod: number): Promise<void> {
  return rollBack(
    life,
    pod,
    PODS.filter((id) => life.volumeOf(id) !== life.volumeOf(pod)),
  );
}

/** Puts back a snapshot of one data volume. The others have everything, so nothing may stop. */
export async function rollBackOneVolume(life: Deployment, pod: number): Promise<void> {
  const { cluster } = life;
  const snapshot = life.takeDisk(pod);
  cluster.swapDisk(pod, snapshot.powerCut("keeps"));
  await life.heal();
  await issueMore(life);
  cluster.swapDisk(pod, snapshot.powerCut("keeps"));
  await life.deploy(pod);
  await life.call();
  // Its peers refuse such a node, so the operator replaces it.
  await loseOneDisk(life, pod);
}

/** Restores a pod that has lost its disk, instead of letting it join. The others must not notice. */
export async function restoreOneMember(life: Deployment, pod: number): Promise<void> {
  const { cluster } = life;
  const restored = await restore([life.volumeOf(pod).disk]);
  life.crash(pod);
  cluster.swapDisk(pod, (await createDataDisk(life, restored, drawRecords(life))).result);
  await life.call();
  assert.deepEqual(cluster.faults, []);
  const others = PODS.filter((id) => id !== pod);
  for (const starter of ["the operator", "a supervisor"]) {
    cluster.restart(pod);
    await cluster.pass(OLD_NODES_MS);
    assert.deepEqual(
      life.runningPods,
      others,
      `only the majority runs after a start by ${starter}`,
    );
    assert.equal(takeRefusals(life, [pod]), 1, "the restored pod reports its refusal");
    await life.call();
  }
  // The refusal advises joining on an empty directory.
  await loseOneDisk(life, pod);
}

/** Restores a backup file without the newer archives, and starts alongside them. */
export async function restoreOldBackup(life: Deployment): Promise<void> {
  const readFile = await takeBackup(life);
  const kept = [...life.model.events];
  const backedUp = life.model.numbers.floor;
  await issueMore(life);
  await emptyDisks(life);
  const { result, stated } = await createDataDisk(life, readFile(), drawRecords(life), backedUp);
  life.cluster.swapDisk(1, result);
  const known = [backedUp, stated];
  const onStop = () => life.reached.add("an old backup stops alongside a newer archive");
  await resume(life, { first: [1], startedMs: life.nowMs, kept, given: [], known, onStop });
}

/** Restores only the archive of a pod that stopped before the others. */
export async function omitArchives(life: Deployment, pod: number): Promise<void> {
  life.crash(pod);
  await issueMore(life);
  await emptyDisks(life);
  await resume(life, await restoreEnd(life, [life.volumeOf(pod)], drawRecords(life)));
}

/** Recovers from a disk that has every command, but lacks numbers from `getSeq`. */
export async function recoverStaleDisk(life: Deployment, pod: number): Promise<void> {
  life.crash(pod);
  await archiveTickets(life);
  await recoverFrom(life, pod, life.listVolumes(), life.pick(TOO_LOW));
}

/** Restores to pod 1, and starts the other pods without emptying their disks. */
export async function startOldNodes(life: Deployment): Promise<void> {
  const { cluster } = life;
  const disks = await emptyDisks(life);
  const old = PODS.slice(1);
  const whileAlone = async (): Promise<void> => {
    assert.deepEqual(cluster.faults, []);
    for (const pod of old) {
      cluster.swapDisk(pod, disks.get(pod) ?? assert.fail());
      cluster.restart(pod);
    }
    const stray = cluster.connect({ deadlineMs: OLD_NODES_MS }, old);
    const call = Object(stray.machines).a.put({ id: 0, bytes: 1 });
    await assert.rejects(call, OracleError, "old nodes issue nothing alongside their successor");
    await stray.close();
    assert(cluster.isRunning(1), "old nodes do not stop their successor");
    for (const pod of old) life.takeDisk(pod);
    takeRefusals(life, old);
  };
  await resume(life, { ...(await restoreEnd(life, life.listVolumes(), "complete")), whileAlone });
}

/**
 * Counts the exits since the last call. "Recovery and moves retire the old files" allows only
 * refusals, and only by the given pods.
 */
function takeRefusals({ cluster }: Deployment, pods: readonly number[]): number {
  const refusal = new RegExp(`^node [${pods.join("")}] ended at \\d+ ms: TSO_INVALID_OPTION`);
  const faults = cluster.faults.splice(0);
  for (const fault of faults) assert.match(fault, refusal);
  return faults.length;
}

/** @param withArchive the pods whose archives are rolled back too */
async function rollBack(life: Deployment, pod: number, withArchive: readonly number[]) {
  const { cluster, model, prng } = life;
  const snapshotMs = life.nowMs;
  const kept = [...model.events];
  const known = [model.numbers.floor];
  const snapshots = await emptyDisks(life);
  const archives = new Map(life.listVolumes(withArchive).map((each) => [each, each.snapshot()]));
  for (const [id, disk] of snapshots) cluster.swapDisk(id, disk.powerCut("keeps"));
  await life.heal();
  await issueMore(life);

  await emptyDisks(life);
  for (const [id, disk] of snapshots) cluster.swapDisk(id, disk.powerCut("keeps"));
  for (const [id, volume] of life.volumes) life.volumes.set(id, archives.get(volume) ?? volume);
  const first = prng.chance(0.5) ? PODS : PODS.filter((id) => id !== pod);
  await resume(life, { first, startedMs: life.nowMs, kept, given: [], known, snapshotMs });
}

/** Issues numbers that reach the archives of the running pods. */
async function issueMore(life: Deployment): Promise<void> {
  if (life.prng.chance(0.25)) return archiveTickets(life);
  await life.call(3);
  await life.takeNumbers(3);
  await waitForArchives(life, life.runningPods);
}

/** Issues numbers that no feed has, and archives them with or without a base backup. */
async function archiveTickets(life: Deployment): Promise<void> {
  await life.findLeader();
  await life.takeNumbers(10);
  await (life.prng.chance(0.5) ? waitForBase(life) : life.cluster.pass(FLUSH_MS));
  notePromises(life);
}
