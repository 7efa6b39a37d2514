import type { LeaseAcquireCommand, OracleOutcome } from "./command.ts";
import type { OracleLimits } from "./limits.ts";
import { outOfRange, type Refusal } from "./refusal.ts";
import type { Lease, OracleDraft } from "./state.ts";
import { PHYSICAL_MS_MAX } from "./timestamp.ts";

/**
 * Grants a lease whose bound is above every timestamp that may have been granted so far. It raises
 * the high water to that bound, so that no later window starts below the timestamps that the holder
 * may use. If the same holder and holder epoch already have a live lease, that lease is returned
 * unchanged.
 */
export function acquireLease(
  draft: OracleDraft,
  limits: OracleLimits,
  command: LeaseAcquireCommand,
): OracleOutcome {
  const { holder, holderEpoch, ttlMs } = command;
  if (holder.length < 1 || holder.length > limits.maxHolderBytes) {
    return refused({ reason: "invalid-holder", length: holder.length, max: limits.maxHolderBytes });
  }
  const last = draft.leaseOf(holder);
  const active = last !== undefined && !isExpired(draft, last) ? last : undefined;
  if (active !== undefined && active.holderEpoch === holderEpoch) {
    return leaseOutcome(draft, active);
  }
  if (active !== undefined && active.holderEpoch > holderEpoch) {
    return refused({
      reason: "stale-holder-epoch",
      asked: holderEpoch,
      active: active.holderEpoch,
    });
  }
  if (draft.leaseCount >= limits.maxLeases) {
    return refused({ reason: "lease-limit", limit: limits.maxLeases });
  }
  const bound = Math.max(draft.highWater + 1, draft.clock + ttlMs);
  if (bound > PHYSICAL_MS_MAX) return refused(outOfRange(bound));

  if (active !== undefined) {
    draft.change({ type: "lease", lease: { ...active, supersededBy: holderEpoch } });
  }
  draft.change({ type: "high-water", highWater: bound });
  const lease: Lease = {
    id: bound,
    holder,
    holderEpoch,
    ttlMs,
    bound,
    expiresAtMs: draft.clock + ttlMs,
  };
  draft.change({ type: "lease", lease });
  return leaseOutcome(draft, lease);
}

/**
 * Extends a live lease by its `ttlMs`. The new bound is at least the high water, so it never
 * decreases. A new lease needs a bound above the high water, because the bound is also its ID. A
 * renewal does not, so any number of renewals raises the high water to at most one TTL ahead of the
 * clock.
 */
export function renewLease(draft: OracleDraft, id: number): OracleOutcome {
  const lease = draft.lease(id);
  if (lease === undefined) return refused({ reason: "unknown-lease", id });
  if (lease.supersededBy !== undefined) {
    return refused({ reason: "lease-superseded", id, by: lease.supersededBy });
  }
  if (isExpired(draft, lease)) {
    return refused({ reason: "lease-expired", id, expiresAtMs: lease.expiresAtMs });
  }
  const bound = Math.max(draft.highWater, draft.clock + lease.ttlMs);
  if (bound > PHYSICAL_MS_MAX) return refused(outOfRange(bound));

  if (bound > draft.highWater) draft.change({ type: "high-water", highWater: bound });
  const renewed: Lease = { ...lease, bound, expiresAtMs: draft.clock + lease.ttlMs };
  draft.change({ type: "lease", lease: renewed });
  return leaseOutcome(draft, renewed);
}

/**
 * Drops a lease immediately, even if it is superseded. An unknown ID is not an error, because the
 * lease may just have expired.
 */
export function releaseLease(draft: OracleDraft, id: number): OracleOutcome {
  if (draft.lease(id) !== undefined) draft.change({ type: "lease-dropped", id });
  return { type: "released" };
}

/** Drops the leases that have expired according to the stored clock. */
export function expireLeases(draft: OracleDraft): OracleOutcome {
  const expired = [...draft.listExpired(draft.clock)];
  for (const { id } of expired) draft.change({ type: "lease-dropped", id });
  return { type: "expired", count: expired.length };
}

/** Uses the stored clock. Replicas never read their local clocks, which would differ. */
export function isExpired(state: { readonly clock: number }, lease: Lease): boolean {
  return state.clock >= lease.expiresAtMs;
}

function leaseOutcome(draft: OracleDraft, lease: Lease): OracleOutcome {
  return { type: "lease", lease, highWater: draft.highWater };
}

function refused(refusal: Refusal): OracleOutcome {
  return { type: "refused", refusal };
}
