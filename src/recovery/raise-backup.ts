/** Raises the state of a backup above the values that the oracle issued after the backup. */
import {
  EPOCH_ZERO,
  type Epoch,
  epochFromParts,
  epochParts,
  leadershipAfterLoss,
} from "../lib/base/epoch.ts";
import { IMPORT_HOLDER } from "../oracle/rules/lost-leases.ts";
import type { Lease, OracleTables, SequenceState } from "../oracle/rules/state.ts";
import {
  type Circumstances,
  type GrantedSince,
  planRestore,
  type Restored,
  type RestorePlan,
} from "./plan.ts";

/**
 * The lease that stands for the lost ones. Regular lease IDs are times, so this ID never
 * collides with one, and a repeated import finds the same lease.
 */
const HOLD = { id: 1, holder: IMPORT_HOLDER } as const;

/**
 * Modifies `backup` so that it can be merged into `target`.
 * @param target the state to import into, which an earlier import may have raised. It may be
 * `backup` itself.
 * @throws ExitError with `EXIT.usage` if a sequence cannot be raised as requested.
 */
export function raiseBackup(
  backup: OracleTables,
  target: OracleTables,
  since: GrantedSince,
  nowMs: number,
  circumstances: Circumstances = {},
): Restored {
  const original = new Map(backup.sequences());
  const sequences = new Map(original);
  for (const [key, stored] of target.sequences()) {
    sequences.set(key, laterSequence(original.get(key), stored));
  }
  const served = target.lease(HOLD.id) === undefined ? new Map(target.sequences()) : undefined;
  const state = { ...circumstances, tables: backup, sequences, original, served };
  const plan = planRestore(state, since, nowMs);
  const hold = buildHold(backup, target, plan);

  for (const [key, merged] of sequences) backup.change({ type: "sequence", key, ...merged });
  for (const { key, first, next } of [...plan.raised, ...plan.created]) {
    backup.change({ type: "sequence", key, first, next });
  }
  if (plan.created.length > 0) backup.change({ type: "limits", limits: plan.limits });
  const highWater = Math.max(plan.highWater, target.highWater);
  backup.change({ type: "high-water", highWater });
  backup.change({ type: "lease", lease: hold });
  if (backup.fence !== EPOCH_ZERO) {
    backup.change({ type: "fence", fence: laterEpoch(backup.fence, nowMs) });
  }
  const { exportedAtMs, resumesImmediately } = circumstances;
  return { ...plan, highWater, hold, exportedAtMs, resumesImmediately };
}

/**
 * Returns the higher next value, with the first value of a state that has issued values. If both
 * have issued values and their first values differ, the merge rejects them later.
 */
function laterSequence(backup: SequenceState | undefined, target: SequenceState): SequenceState {
  if (backup === undefined) return target;
  const { next } = backup.next > target.next ? backup : target;
  const used = [backup, target].find((each) => each.next > each.first);
  return { first: used?.first ?? next, next };
}

/**
 * Every lease that was granted or renewed after the backup has a bound of at least the backup's
 * high water. The hold never lowers the frontier of a target that has already served.
 */
function buildHold(backup: OracleTables, target: OracleTables, plan: RestorePlan): Lease {
  const lowest = backup.lease(HOLD.id)?.bound ?? backup.highWater;
  const { leaseTtlMs: ttlMs } = plan;
  const bound = Math.max(HOLD.id, lowest, target.frontier);
  const earlierEnd = Number(backup.lease(HOLD.id)?.holderEpoch ?? 0n);
  const holderEpoch = BigInt(Math.max(earlierEnd, plan.mayLackLeases ? plan.leasesEnd : 0));
  return { ...HOLD, holderEpoch, ttlMs, bound, expiresAtMs: backup.clock + ttlMs };
}

/**
 * A cluster counts its leaders in the upper half of an epoch, a single server in the lower. The
 * upper half is raised for both, because a single server may have become a cluster since.
 */
function laterEpoch(fence: Epoch, nowMs: number): Epoch {
  return epochFromParts(BigInt(leadershipAfterLoss(Number(epochParts(fence).hi), nowMs)), 0n);
}
