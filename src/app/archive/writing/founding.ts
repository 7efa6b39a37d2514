/**
 * Keeps an empty node from founding a cluster next to an archive, whose numbers it would repeat.
 */
import { messageOf } from "../../../lib/base/errors.ts";
import { type Disk, isErrno } from "../../../lib/disk/disk.ts";
import type { Timers } from "../../../lib/platform/timers.ts";
import { hasBaseFiles } from "../files/markers.ts";
import { HUNG_MS } from "../files/queued-disk.ts";

/**
 * Returns why a node without data must not found a cluster, or undefined if the archive is empty.
 * Every founder pledges its disk before its cluster forms (rule I7), so no founder sees a base.
 */
export async function findFoundingObstacle(
  disk: Disk,
  root: string,
  timers: Timers,
): Promise<string | undefined> {
  let stopTimer: (() => void) | undefined;
  const late = new Promise<never>((_, reject) => {
    stopTimer = timers.after(HUNG_MS, () => reject(new Error(`no answer within ${HUNG_MS} ms`)));
  });
  try {
    if (!(await Promise.race([hasBaseFiles(disk, root), late]))) return undefined;
    return `${root} has the archive of a cluster, whose numbers a new cluster would issue again. Check the path and the volume. If that cluster still runs, join it. If its data is lost, restore the archive with \`tsoracle import\`: see docs/operations/application-recovery.md. To start again from nothing, use an empty archive directory`;
  } catch (error) {
    if (isErrno(error, "ENOTDIR")) return undefined;
    return `the archive ${root} cannot be read (${messageOf(error)}), and may have numbers that a new cluster would issue again. Repair its volume, and restart this node`;
  } finally {
    stopTimer?.();
  }
}
