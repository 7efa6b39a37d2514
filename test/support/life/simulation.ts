/**
 * Simulates the whole life of an application: three nodes with archives go through random failures,
 * deploys, repairs, drills, erasure and disasters. The operator also makes mistakes, such as rolling
 * back volumes or omitting archives. The model never reads a message's wording, and checks these
 * rules:
 *
 * - A restore has every command that a node reported as archived before its point.
 * - No number is issued again that is in a source of the restore, or in a connected member's archive.
 *   That includes numbers from `getSeq` and from a hand-written machine.
 * - A list that the sources contradict is refused, and so is a restore without orders that they
 *   report, until the operator accepts the loss. A restore that lacks nothing is not refused.
 * - A cluster whose operator made no mistake is never stopped.
 * - A stopped cluster answers reads, accepts members, and stays stopped until a restore or
 *   `archive assign`.
 * - A deleted value leaves every disk within `eraseWithinDays`.
 *
 * After a wrong clock, a restore may refuse any time. The model does not restore to times that have
 * two histories.
 */
import { createPrng } from "../../../src/lib/base/prng.ts";
import { replaceArchiveVolume } from "./bucket.ts";
import { checkArchive, checkEnd, checkProduction, waitForArchives } from "./checks.ts";
import { Deployment, PODS } from "./deployment.ts";
import * as disasters from "./disasters.ts";
import * as drills from "./drills.ts";
import { eraseRow } from "./erasure.ts";
import * as incidents from "./incidents.ts";
import * as load from "./load.ts";
import * as mistakes from "./mistakes.ts";
import { revertTransfers } from "./repairs.ts";
import { restore } from "./restores.ts";
import * as sources from "./sources.ts";

/** A life with one of these actions has the hand-written machine. */
const LEDGER_ACTIONS = {
  "restore after a shutdown": sources.restoreAfterShutdown,
  "restore after a crash": sources.restoreAfterCrash,
  "restore a backup with archives": sources.restoreBackupWithArchives,
};

const ACTIONS = {
  kill: incidents.kill,
  partition: incidents.partition,
  age: incidents.age,
  "fill a volume": incidents.fillVolume,
  "damage a file": incidents.damageFile,
  "turn a clock": incidents.turnClock,
  migrate: incidents.migrate,
  "add a machine": incidents.addMachine,
  retire: incidents.retire,
  revert: incidents.revert,
  "revert transfers": revertTransfers,
  "share a directory": incidents.shareDirectory,
  "start a drill": drills.startDrill,
  "start a marked drill": drills.startMarkedDrill,
  "copy a live archive": incidents.copyLiveArchive,
  "lose one disk": disasters.loseOneDisk,
  "lose two disks": disasters.loseTwoDisks,
  "lose all disks": disasters.loseAllDisks,
  "restore a point": disasters.restorePoint,
  "replace an archive": replaceArchiveVolume,
  "roll back one volume": mistakes.rollBackOneVolume,
  "roll back volumes": mistakes.rollBackVolumes,
  "roll back machines": mistakes.rollBackMachines,
  "restore an old backup": mistakes.restoreOldBackup,
  "omit archives": mistakes.omitArchives,
  "recover a stale disk": mistakes.recoverStaleDisk,
  "start old nodes": mistakes.startOldNodes,
  "restore one member": mistakes.restoreOneMember,
  "erase a row": eraseRow,
  "run a bulk job": load.runBulkJob,
  "query slowly": load.querySlowly,
  overload: load.overload,
  ...LEDGER_ACTIONS,
};

export type Action = keyof typeof ACTIONS;
export const ACTION_NAMES = Object.keys(ACTIONS) as [Action, ...Action[]];

export function drawActions(seed: number): readonly Action[] {
  const prng = createPrng(seed);
  return Array.from({ length: 4 + prng.below(4) }, () => prng.pick(ACTION_NAMES));
}

/** Draws a life of restores, one from each kind of source. */
export function drawRestores(seed: number): readonly Action[] {
  const prng = createPrng(seed);
  const remaining: Action[] = [
    "restore after a shutdown",
    "restore after a crash",
    "restore a backup with archives",
    "restore an old backup",
  ];
  return [...remaining].flatMap(() => remaining.splice(prng.below(remaining.length), 1));
}

/** @throws Error that names the seed and the action after which a check failed */
export async function simulateLife(
  seed: number,
  actions = drawActions(seed),
): Promise<Pick<Deployment, "fired" | "reached">> {
  const life = await Deployment.start(seed, {
    erases: actions.includes("erase a row"),
    hasLedger: actions.some((action) => action in LEDGER_ACTIONS),
  });
  // Most actions affect one pod, so that their effects on its archive combine.
  const unlucky = life.pick(PODS);
  const begun: string[] = [];
  try {
    await life.heal();
    await waitForArchives(life);
    for (const action of actions) {
      const pod = life.prng.chance(0.7) ? unlucky : life.pick(PODS);
      begun.push(`${action} (pod ${pod})`);
      await ACTIONS[action](life, pod);
      await life.heal();
      await waitForArchives(life);
      await life.takeNumbers(1);
      await checkArchive(life, pod);
    }
    await checkProduction(life);
    for (const volume of life.listVolumes()) {
      checkEnd(life, await restore([volume.disk.powerCut()]), [volume]);
    }
    return { fired: life.fired, reached: life.reached };
  } catch (cause) {
    throw new Error(`seed ${seed}, after ${begun.join(", ")}: ${cause}`, { cause });
  } finally {
    await life.end();
  }
}
