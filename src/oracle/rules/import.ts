/** Imports the state of another oracle. */
import { sameBytes } from "../../lib/base/encoding/bytes.ts";
import { OracleError } from "../../lib/base/errors.ts";
import type { ClaimChange } from "./claims/claim.ts";
import { differingLimit, higherLimits } from "./limits.ts";
import { isHold } from "./lost-leases.ts";
import type { Lease, OracleChange, OracleTables, SequenceState } from "./state.ts";

/**
 * Returns the changes that ensure that `current` never grants a value that `imported` has granted.
 * No bound decreases. If both states contain the same sequence or lease, one must be a later
 * version of the other.
 * @throws OracleError TSO_INVALID_ARGUMENT, with the reason, if the two states conflict.
 */
export function importChanges(
  current: OracleTables,
  imported: OracleTables,
): readonly OracleChange[] {
  const changes: OracleChange[] = [];
  const { limits } = imported;
  if (limits !== undefined) {
    const merged = higherLimits(current.limits ?? limits, limits);
    if (current.limits === undefined || differingLimit(current.limits, merged) !== undefined) {
      changes.push({ type: "limits", limits: merged });
    }
  }
  const clock = Math.max(current.clock, imported.clock);
  if (clock > current.clock) changes.push({ type: "clock", clock });
  if (imported.highWater > current.highWater) {
    changes.push({ type: "high-water", highWater: imported.highWater });
  }
  if (imported.fence > current.fence) changes.push({ type: "fence", fence: imported.fence });
  for (const [key, theirs] of imported.sequences()) {
    const raised = raisedSequence(key, current.sequence(key), theirs);
    if (raised !== undefined) changes.push({ type: "sequence", key, ...raised });
  }
  for (const lease of mergedLeases(current, imported, clock)) {
    const ours = current.lease(lease.id);
    if (ours === undefined || !isSameState(ours, lease)) changes.push({ type: "lease", lease });
  }
  // Not a spread, because there may be more claims than a call can have arguments.
  for (const change of claimChanges(current, imported, clock)) changes.push(change);
  return changes;
}

/**
 * Claims retain their age relative to the merged `clock`. Imported sessions are discarded because
 * their clients are gone, unless this oracle has never had a session. In that case it is the
 * successor of the other oracle, and adopts them.
 */
function* claimChanges(
  current: OracleTables,
  imported: OracleTables,
  clock: number,
): Iterable<ClaimChange> {
  const ours = current.claims;
  const theirs = imported.claims;
  if (ours.settings === undefined && theirs.settings !== undefined) {
    const { settings, undatedUntilMs } = theirs;
    yield { type: "claim-settings", settings, undatedUntilMs };
  } else if (ours.settings !== undefined && ours.settings.retentionMs > 0) {
    const undatedUntilMs = lastUndatedMs(imported);
    if (undatedUntilMs > ours.undatedUntilMs) {
      yield { type: "claim-settings", settings: ours.settings, undatedUntilMs };
    }
  }
  if (theirs.forgottenMs > ours.forgottenMs) {
    yield { type: "claims-forgotten", throughMs: theirs.forgottenMs };
  }
  const passedMs = clock - current.clock;
  if (passedMs > 0) {
    for (const { key, name, ...claim } of ours.claims()) {
      yield { type: "claim", key, name, claim: { ...claim, atMs: claim.atMs + passedMs } };
    }
  }
  for (const { key, name, ...claim } of theirs.claims()) {
    const known = ours.claim(key, name);
    if (known === undefined) {
      yield {
        type: "claim",
        key,
        name,
        claim: { ...claim, atMs: claim.atMs + clock - imported.clock },
      };
    } else if (known.first !== claim.first || known.count !== claim.count) {
      throw incompatible(
        `claim ${JSON.stringify(name)} of sequence ${JSON.stringify(key)} has the value ${known.first} here, but ${claim.first} in the imported state`,
      );
    }
  }
  if (theirs.sessionsOpened <= ours.sessionsOpened) return;
  yield { type: "sessions-opened", through: theirs.sessionsOpened };
  if (ours.sessionsOpened > 0) return;
  for (const [id, session] of theirs.sessions()) {
    const usedAtMs = session.usedAtMs + clock - imported.clock;
    yield { type: "session", id, session: { ...session, usedAtMs } };
    for (const serial of theirs.serials(id)) {
      const outcome = theirs.answer(id, serial);
      if (outcome !== undefined) yield { type: "session-answer", id, serial, outcome };
    }
  }
}

/** Returns the latest time at which an undated claim was first used, or 0 without claims. */
function lastUndatedMs({ claims, highWater, clock }: OracleTables): number {
  if (claims.count === 0) return 0;
  const forgets = (claims.settings?.retentionMs ?? 0) > 0;
  return forgets ? claims.undatedUntilMs : Math.max(highWater, clock);
}

/**
 * Returns the later of two states of a sequence, or `undefined` if that is `ours`. A state that has
 * granted values replaces a state that has only a first value.
 */
function raisedSequence(
  key: string,
  ours: SequenceState | undefined,
  theirs: SequenceState,
): SequenceState | undefined {
  if (ours === undefined) return theirs;
  if (hasGranted(ours) !== hasGranted(theirs)) return hasGranted(theirs) ? theirs : undefined;
  if (hasGranted(ours) && ours.first !== theirs.first) {
    throw incompatible(
      `sequence ${JSON.stringify(key)} started at ${ours.first} here but at ${theirs.first} ` +
        "in the imported state, so merging them would leave a gap",
    );
  }
  return theirs.next > ours.next ? theirs : undefined;
}

function hasGranted({ first, next }: SequenceState): boolean {
  return next > first;
}

/**
 * Yields the leases of both states, adjusted to the merged `clock`. Each lease retains its
 * remaining time. The stored clock is not a wall clock, so the clocks of two oracles may be days
 * apart.
 */
function* mergedLeases(
  current: OracleTables,
  imported: OracleTables,
  clock: number,
): Iterable<Lease> {
  const keepingTime = (lease: Lease, from: OracleTables): Lease => ({
    ...lease,
    expiresAtMs: lease.expiresAtMs + clock - from.clock,
  });
  for (const lease of current.leases()) {
    const ours = keepingTime(lease, current);
    const theirs = imported.lease(lease.id);
    // Importing the same lease again does not extend it, although the clock has advanced since.
    const isRenewed = theirs !== undefined && hasRenewals(theirs, lease);
    yield theirs === undefined
      ? ours
      : laterLease(ours, isRenewed ? keepingTime(theirs, imported) : { ...theirs, expiresAtMs: 0 });
  }
  for (const lease of imported.leases()) {
    if (current.lease(lease.id) !== undefined) continue;
    if (lease.supersededBy === undefined && current.leaseOf(lease.holder) !== undefined) {
      throw incompatible(
        `the holder of lease ${lease.id} has another lease here: release one of them first`,
      );
    }
    yield keepingTime(lease, imported);
  }
}

/** Whether `a` has renewals that `b`, another state of the same lease, does not have. */
function hasRenewals(a: Lease, b: Lease): boolean {
  return a.bound > b.bound || a.expiresAtMs > b.expiresAtMs;
}

function laterLease(ours: Lease, theirs: Lease): Lease {
  const isSameEpoch = ours.holderEpoch === theirs.holderEpoch || isHold(ours.holder);
  if (!sameBytes(ours.holder, theirs.holder) || !isSameEpoch) {
    throw incompatible(`lease ${ours.id} has a different holder in the imported state`);
  }
  const { holderEpoch } = ours.holderEpoch > theirs.holderEpoch ? ours : theirs;
  return {
    ...ours,
    holderEpoch,
    bound: Math.max(ours.bound, theirs.bound),
    expiresAtMs: Math.max(ours.expiresAtMs, theirs.expiresAtMs),
    supersededBy: ours.supersededBy ?? theirs.supersededBy,
  };
}

/** Whether two states of one lease are the same. */
function isSameState(a: Lease, b: Lease): boolean {
  return (
    a.holderEpoch === b.holderEpoch &&
    a.bound === b.bound &&
    a.expiresAtMs === b.expiresAtMs &&
    a.supersededBy === b.supersededBy
  );
}

function incompatible(reason: string): OracleError {
  return new OracleError("TSO_INVALID_ARGUMENT", `the two states cannot be merged: ${reason}`);
}
