/** Compares this replica's hashes with those that the other members have reported. */
import type { Check } from "../../machine/state.ts";

export interface ReportedChecks {
  readonly id: number;
  readonly isVoter: boolean;
  readonly checks: readonly Check[];
}

export interface Divergence {
  /** The members whose hash differs from this node's. */
  readonly members: readonly number[];
  /** The last known slot at which they agreed with this node, or 0. */
  readonly afterSlot: number;
  /** The first known slot at which one of them differs. */
  readonly throughSlot: number;
  /** Whether a majority of the voters agree on a hash that is not this node's. */
  readonly isOutvoted: boolean;
}

/**
 * Returns where this replica differs from other members, if it does.
 * @param members every member, including this node and those without a report
 */
export function findDivergence(
  own: readonly Check[],
  members: readonly ReportedChecks[],
): Divergence | undefined {
  const hashAt = ({ checks }: ReportedChecks, slot: number): number | undefined =>
    checks.find((check) => check.slot === slot)?.hash;
  // Only the latest common check counts, because a snapshot can have repaired a replica since.
  const differing = members.filter((member) => {
    const latest = own.findLast(({ slot }) => hashAt(member, slot) !== undefined);
    return latest !== undefined && hashAt(member, latest.slot) !== latest.hash;
  });
  const first = own.find(({ slot, hash }) =>
    differing.some((member) => (hashAt(member, slot) ?? hash) !== hash),
  );
  if (first === undefined) return undefined;
  const agreed = own.findLast(
    ({ slot, hash }) =>
      slot < first.slot && differing.every((member) => hashAt(member, slot) === hash),
  );
  const voters = members.filter(({ isVoter }) => isVoter).length;
  const isOutvoted = own.some(({ slot, hash }) => {
    const hashes = differing.filter(({ isVoter }) => isVoter).map((each) => hashAt(each, slot));
    return hashes.some(
      (other) =>
        other !== undefined &&
        other !== hash &&
        2 * hashes.filter((each) => each === other).length > voters,
    );
  });
  return {
    members: differing.map(({ id }) => id),
    afterSlot: agreed?.slot ?? 0,
    throughSlot: first.slot,
    isOutvoted,
  };
}
