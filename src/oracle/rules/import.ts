/** Imports the state of another oracle. */
import { OracleError } from "../../base/errors.ts";
import type { ClaimChange } from "./claims/claim.ts";
import { differingLimit, higherLimits } from "./limits.ts";
import type { Lease, OracleChange, OracleTables, SequenceState } from "./state.ts";

/**
 * Returns the changes after which `current` grants nothing that `imported` has granted. No bound
 * goes down. If both states have the same sequence or lease, one must be a later state of the
 * other.
 * @throws OracleError TSO_INVALID_ARGUMENT where the two contradict each other, with the reason
 */
export function importChanges(
  current: OracleTables,
  imported: OracleTables,
): readonly OracleChange[] {
  const changes: OracleChange[] = [];
  const { limits } = imported;
  if (limits !== undefined) {
    const merged = higherLimits(current.limits ?? limits, limits);
    if (current.limits === undefined || differingLimit(current.limits, merged) !== undefined)
      changes.push({ type: "limits", limits: merged });
  }
  const clock = Math.max(current.clock, imported.clock);
  if (clock > current.clock) changes.push({ type: "clock", clock });
  if (imported.highWater > current.highWater)
    changes.push({ type: "high-water", highWater: imported.highWater });
  if (imported.fence > current.fence) changes.push({ type: "fence", fence: imported.fence });
  for (const [key, theirs] of imported.sequences()) {
    const raised = raisedSequence(key, current.sequence(key), theirs);
    if (raised !== undefined) changes.push({ type: "sequence", key, ...raised });
  }
  for (const lease of mergedLeases(current, imported, clock)) {
    const ours = current.lease(lease.id);
    if (ours === undefined || !isSameState(ours, lease)) changes.push({ type: "lease", lease });
  }
  // one at a time: there may be more claims than a call can have arguments
  for (const change of claimChanges(current, imported, clock)) changes.push(change);
  return changes;
}

/**
 * Claims keep their age by the merged `clock`. Sessions are those of clients that are gone, except
 * where this oracle never had any: then it goes on in place of the other one.
 */
function* claimChanges(
  current: OracleTables,
  imported: OracleTables,
  clock: number,
): Iterable<ClaimChange> {
  const [ours, theirs] = [current.claims, imported.claims];
  if (ours.settings === undefined && theirs.settings !== undefined) {
    const { settings, undatedUntilMs } = theirs;
    yield { type: "claim-settings", settings, undatedUntilMs };
  } else if (ours.settings !== undefined && ours.settings.retentionMs > 0) {
    const undatedUntilMs = lastUndatedMs(imported);
    if (undatedUntilMs > ours.undatedUntilMs)
      yield { type: "claim-settings", settings: ours.settings, undatedUntilMs };
  }
  if (theirs.forgottenMs > ours.forgottenMs)
    yield { type: "claims-forgotten", throughMs: theirs.forgottenMs };
  const passedMs = clock - current.clock;
  if (passedMs > 0)
    for (const { key, name, ...claim } of ours.claims())
      yield { type: "claim", key, name, claim: { ...claim, atMs: claim.atMs + passedMs } };
  for (const { key, name, ...claim } of theirs.claims()) {
    const known = ours.claim(key, name);
    if (known === undefined)
      yield {
        type: "claim",
        key,
        name,
        claim: { ...claim, atMs: claim.atMs + clock - imported.clock },
      };
    else if (known.first !== claim.first || known.count !== claim.count)
      throw incompatible(
        `claim ${JSON.stringify(name)} has ${known.first} of ${JSON.stringify(key)} here, and ${claim.first} in the imported state`,
      );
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

/** When a claim without a date was first used at the latest, ms since 1970; 0 if there is none. */
function lastUndatedMs({ claims, highWater, clock }: OracleTables): number {
  if (claims.count === 0) return 0;
  const forgets = (claims.settings?.retentionMs ?? 0) > 0;
  return forgets ? claims.undatedUntilMs : Math.max(highWater, clock);
}

/**
 * The later of two states of a sequence; `undefined` if that is `ours`. A state that has granted
 * values replaces one that only has a first value.
 */
function raisedSequence(
  key: string,
  ours: SequenceState | undefined,
  theirs: SequenceState,
): SequenceState | undefined {
  if (ours === undefined) return theirs;
  if (hasGranted(ours) !== hasGranted(theirs)) return hasGranted(theirs) ? theirs : undefined;
  if (hasGranted(ours) && ours.first !== theirs.first)
    throw incompatible(
      `sequence ${JSON.stringify(key)} began with ${ours.first} here and with ${theirs.first} ` +
        "in the imported state, so merging them would leave a gap",
    );
  return theirs.next > ours.next ? theirs : undefined;
}

function hasGranted({ first, next }: SequenceState): boolean {
  return next > first;
}

/**
 * The leases of both states, by the merged `clock`. Each keeps the time that it has left: the clock
 * on record is no wall clock, so those of two oracles may be days apart.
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
    // what was imported before gets no time again, although the clock has moved on since
    const isRenewed = theirs !== undefined && hasRenewals(theirs, lease);
    yield theirs === undefined
      ? ours
      : laterLease(ours, isRenewed ? keepingTime(theirs, imported) : { ...theirs, expiresAtMs: 0 });
  }
  for (const lease of imported.leases()) {
    if (current.lease(lease.id) !== undefined) continue;
    if (lease.supersededBy === undefined && current.leaseOf(lease.holder) !== undefined)
      throw incompatible(
        `the holder of lease ${lease.id} has another lease here: release one of them first`,
      );
    yield keepingTime(lease, imported);
  }
}

/** Whether `a` has renewals that `b`, another state of the same lease, does not have. */
function hasRenewals(a: Lease, b: Lease): boolean {
  return a.bound > b.bound || a.expiresAtMs > b.expiresAtMs;
}

function laterLease(ours: Lease, theirs: Lease): Lease {
  if (!sameBytes(ours.holder, theirs.holder) || ours.holderEpoch !== theirs.holderEpoch)
    throw incompatible(`lease ${ours.id} has another holder here than in the imported state`);
  return {
    ...ours,
    bound: Math.max(ours.bound, theirs.bound),
    expiresAtMs: Math.max(ours.expiresAtMs, theirs.expiresAtMs),
    supersededBy: ours.supersededBy ?? theirs.supersededBy,
  };
}

/** Whether two states of one lease are the same. */
function isSameState(a: Lease, b: Lease): boolean {
  return (
    a.bound === b.bound && a.expiresAtMs === b.expiresAtMs && a.supersededBy === b.supersededBy
  );
}

function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, at) => byte === b[at]);
}

function incompatible(reason: string): OracleError {
  return new OracleError("TSO_INVALID_ARGUMENT", `the two states cannot be merged: ${reason}`);
}
