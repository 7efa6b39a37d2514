/** Selects the snapshots that belong to the same history as the log of a stopped node (M9). */
import { type Slot, slot } from "../../../lib/base/ids.ts";
import type { Image } from "../../core/model/image.ts";
import type { SnapshotMeta } from "../../core/model/snapshot.ts";
import type { StoppedLog } from "../log-storage.ts";

/**
 * Returns the snapshots from which the log can be replayed to `through`, oldest first.
 *
 * A snapshot that ends among the undecided entries may be a peer's, which was about to replace
 * them. It may also be the node's own, because a decision reaches the disk later than its snapshot.
 * The checksum chain distinguishes the two.
 */
export async function listMatchingSnapshots(
  log: StoppedLog,
  { compactedThrough, decidedThrough }: Image,
  through: Slot,
): Promise<readonly SnapshotMeta[]> {
  const matching: SnapshotMeta[] = [];
  for (const meta of log.snapshots) {
    if (meta.slot < compactedThrough || meta.slot > through) continue;
    if (meta.slot <= decidedThrough || (await endsInLog(log, meta))) matching.push(meta);
  }
  return matching;
}

async function endsInLog(log: StoppedLog, meta: SnapshotMeta): Promise<boolean> {
  const [entry] = await log.read({ after: slot(meta.slot - 1), through: meta.slot, maxBytes: 1 });
  return entry?.chain === meta.chain;
}
