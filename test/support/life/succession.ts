/**
 * Puts restored, recovered or rolled-back data into production. The cluster may stop only after an
 * operator's mistake, and must resume once the operator accepts the loss or restores again.
 */
import assert from "node:assert/strict";
import { assignArchive } from "../../../src/app/archive/writing/assign.ts";
import { OracleError } from "../../../src/lib/base/errors.ts";
import type { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { ARCHIVE } from "../disk/archives.ts";
import {
  allowRefusal,
  checkEnd,
  listLost,
  noteBases,
  omitAccepted,
  readProduction,
} from "./checks.ts";
import { type Deployment, PODS, type Volume } from "./deployment.ts";
import { type Event, findIncluded, toNextNumbers } from "./model.ts";
import { findHighest, isAhead, limitTo, type NextNumbers } from "./numbers.ts";
import { assignArchives, createDataDisk, regrow } from "./operator.ts";
import type { Records } from "./records.ts";
import { restore } from "./restores.ts";

/**
 * The time in which the evidence of a running, connected member must reach the leader. Numbers may
 * repeat until then ("Outdated data issues nothing").
 */
const EVIDENCE_MS = 2_000;
/** The codes with which a stopped cluster refuses a command and `getSeq`. */
const STOPPED_CODES = ["TSO_NOT_ACTIVE", "TSO_OVERLOADED"];

export interface Successor {
  /** The pods that have the data, and start first. */
  readonly first: readonly number[];
  readonly startedMs: number;
  readonly kept: readonly Event[];
  /** The archives that the operator passed to the command. */
  readonly given: readonly Volume[];
  /** The numbers in the other sources: a list, a backup file or a disk. */
  readonly known: readonly NextNumbers[];
  /** Whether the operator has explicitly given up the ledger's later orders. */
  readonly isLossAccepted?: boolean;
  /** The time of the volume snapshots, if the data was rolled back to them. */
  readonly snapshotMs?: number;
  /** Runs before the other pods join. */
  readonly whileAlone?: () => Promise<void>;
  readonly onStop?: () => void;
}

/** Stops all pods, and empties their data volumes. Returns the old disk of each. */
export async function emptyDisks(life: Deployment): Promise<ReadonlyMap<number, FaultyDisk>> {
  for (const pod of PODS) life.crash(pod);
  const disks = new Map(PODS.map((pod) => [pod, life.takeDisk(pod)]));
  await life.cluster.pass(10);
  await noteBases(life);
  return disks;
}

/** Restores the end of some archives to the disk of pod 1. */
export async function restoreEnd(
  life: Deployment,
  given: readonly Volume[],
  records: Records,
): Promise<Successor> {
  const restored = await restore(given.map(({ disk }) => disk));
  const kept = checkEnd(life, restored, given);
  const { isLossAccepted } = restored;
  if (isLossAccepted) life.reached.add("lost orders are accepted");
  const { result, stated } = await createDataDisk(life, restored, records, listKnown(kept, given));
  life.cluster.swapDisk(1, result);
  return { first: [1], startedMs: life.nowMs, kept, given, known: [stated], isLossAccepted };
}

/** Returns the numbers that some events and archives are certain to have. */
export function listKnown(kept: readonly Event[], given: readonly Volume[]): NextNumbers {
  return findHighest([toNextNumbers(kept), ...given.map((each) => each.promisedNumbers)]);
}

/** Starts and grows the cluster, while impatient callers ask for numbers. */
export async function resume(life: Deployment, successor: Successor): Promise<void> {
  const { cluster, model, prng } = life;
  const { first, startedMs, kept, given, known, snapshotMs, isLossAccepted = false } = successor;
  const former = model.events;
  const overlooked = PODS.filter((pod) => !given.includes(life.volumeOf(pod)));
  const witnesses = overlooked.filter(
    (pod) =>
      omitAccepted({ isLossAccepted }, listLost(life, kept, [life.volumeOf(pod)])).length > 0,
  );
  const archived = life.listVolumes().map(({ promisedNumbers }) => promisedNumbers);

  model.beginCluster(startedMs, kept);
  model.numbers.keepOnly([listKnown(kept, given), ...known]);
  const hasLoss = former.some((event) => !kept.includes(event));
  const isMistake =
    overlooked.length > 0 && (hasLoss || isAhead(model.numbers.received, model.numbers.floor));
  const isInNoBase = (key: string) => given.every(({ backedUp }) => !backedUp.has(key));
  if (given.some(({ granted }) => [...granted.keys()].some(isInNoBase))) {
    life.reached.add("an archived key is newer than every base");
  }
  const version = 1 + kept.filter(({ kind }) => kind === "migration").length;
  life.release = { ...life.release, version };
  life.reconnect();

  await Promise.all(first.filter((pod) => !cluster.isRunning(pod)).map((pod) => life.deploy(pod)));
  model.numbers.protect(first.map((pod) => life.volumeOf(pod).promisedNumbers));
  if (prng.chance(0.6) && (await isRefusing(life))) {
    assert(isMistake, "a cluster whose operator made no mistake serves");
  }
  // Once a cluster has run a command, a stop could no longer keep the histories together.
  const isTooLate =
    model.events.length > kept.length && !first.some((pod) => witnesses.includes(pod));
  await successor.whileAlone?.();
  await regrow(life);
  if (overlooked.length > 0) await cluster.pass(EVIDENCE_MS);
  model.numbers.protect(archived);

  if (await isRefusing(life)) {
    assert(isMistake, "a cluster whose operator made no mistake is not stopped");
    await checkStopped(life);
    successor.onStop?.();
    await (prng.chance(0.5) ? acceptLoss(life) : restoreAgain(life, former, witnesses));
    model.dispute(startedMs, life.nowMs);
  } else if (snapshotMs === undefined) {
    assert(witnesses.length === 0 || isTooLate, "a cluster stops alongside commands that it lacks");
    for (const pod of witnesses) {
      const { problem } = cluster.node(pod).status().archive ?? {};
      assert(problem, `pod ${pod} refuses an archive that has commands which the cluster lacks`);
    }
  }
  if (snapshotMs !== undefined) model.dispute(snapshotMs, life.nowMs);
  await assignArchives(life, overlooked);
  for (const key of life.ticketKeys) await life.takeTickets(1, key);
  if (prng.chance(0.5)) await life.order();
}

/**
 * Requests a number with a command and with `getSeq`, and returns whether either is refused. The
 * model checks the numbers that are granted.
 */
async function isRefusing(life: Deployment): Promise<boolean> {
  const calls = [life.put("a"), life.takeTickets(1)];
  return (await Promise.all(calls.map(isRefused))).includes(true);
}

/** Whether a call fails because its cluster is stopped. */
export async function isRefused(call: Promise<void>): Promise<boolean> {
  try {
    await call;
    return false;
  } catch (error) {
    if (error instanceof OracleError && STOPPED_CODES.includes(error.code)) return true;
    throw error;
  }
}

/** A stopped cluster answers reads, and stays stopped without any one member or after a restart. */
async function checkStopped(life: Deployment): Promise<void> {
  const { cluster, model, prng } = life;
  const absent = life.pick(PODS);
  const restarted = prng.chance(0.3) ? PODS.filter((pod) => pod !== absent) : [];
  for (const pod of [absent, ...restarted]) life.crash(pod);
  for (const pod of restarted) await life.deploy(pod);
  assert(await isRefused(life.put("a")), "a stopped cluster runs no command");
  assert(await isRefused(life.takeTickets(1)), "a stopped cluster grants no number");
  assert.deepEqual(findIncluded(model.events, await readProduction(life)), model.events);
  await life.deploy(absent);
  await cluster.pass(EVIDENCE_MS);
  for (const pod of PODS) {
    const { problems = [], isReady } =
      cluster.node(pod).parts.server.serving.log?.application ?? {};
    assert(
      problems.some(({ code }) => code === "data-outdated"),
      `pod ${pod} reports the stop`,
    );
    assert(isReady, `pod ${pod} stays ready`);
  }
}

/** Resumes a stopped cluster by assigning the archive of any one member to it. */
async function acceptLoss(life: Deployment): Promise<void> {
  const { clusterId = "" } = (await life.findLeader()).status();
  await assignArchive(life.volumeOf(life.pick(PODS)).disk, ARCHIVE, clusterId);
  await life.cluster.until("the cluster serves after the loss was accepted", async () => {
    await life.cluster.pass(500);
    return !(await isRefusing(life));
  });
}

/**
 * Resumes a stopped cluster with another restore. If the outdated cluster has archived a history
 * too, a restore of all archives may follow either one, or leave the choice to the operator
 * (application-recovery.md, "If a node refuses its archive").
 */
async function restoreAgain(
  life: Deployment,
  former: readonly Event[],
  witnesses: readonly number[],
): Promise<void> {
  const { model } = life;
  const { clusterId: outdatedId } = (await life.findLeader()).status();
  await emptyDisks(life);
  const all = life.listVolumes();
  const isForked = witnesses.length < PODS.length;
  const restoring = restore(all.map(({ disk }) => disk));
  const restored = await (isForked ? restoring.catch(allowRefusal) : restoring);
  const lost = former.filter((event) => !model.events.includes(event));
  const hasFormer = lost.some(({ machine, id }) => restored?.readTable(machine, "log").has(id));
  // The operator may have given up every lost event, so the rows do not always show the choice.
  const isOutdated = restored?.application.clusterId === outdatedId && !hasFormer;
  if (!isForked || !isOutdated) model.beginCluster(life.nowMs, former);
  if (restored === undefined) {
    // The abandoned cluster's bases include its margin, of which no caller has received a number.
    for (const volume of life.listVolumes(PODS.filter((pod) => !witnesses.includes(pod)))) {
      volume.backedUp = limitTo(volume.backedUp, model.numbers.received);
    }
  }
  const successor = await (restored === undefined
    ? restoreEnd(life, life.listVolumes(witnesses), "complete")
    : restoreEnd(life, all, "none"));
  await resume(life, successor);
}
