/**
 * Checks the history of timestamps, epochs, safe points and leases that callers received. Each
 * checker is a pure function that needs no test runner. It returns the violations that it found,
 * and an empty list means that a correct oracle could have produced these responses.
 *
 * All times in a history come from one clock, such as `process.hrtime.bigint()`. Read `invokedAt`
 * just before sending a request and `respondedAt` just after its response arrives. "A is before B"
 * means `A.respondedAt < B.invokedAt`. Other requests are concurrent and may have taken effect in
 * any order. An unanswered request (after a broken connection or a timeout) may or may not have
 * taken effect. `sequences.ts` checks sequences.
 */
import { overlaps, type Pair, type Span, stepsBack } from "./real-time.ts";

/** When a request was sent and when its response arrived. */
export interface Answered {
  readonly invokedAt: bigint;
  readonly respondedAt: bigint;
}

/**
 * The timestamps `[first, first + count)`, packed as on the wire: `physical_ms << 18 | logical`.
 */
export interface TimestampGrant extends Answered {
  readonly first: bigint;
  readonly count: number;
}

export type TimestampViolation<G> =
  /** Two grants hold the same timestamp. */
  | { readonly type: "repeated"; readonly earlier: G; readonly later: G }
  /** `later` was requested after `earlier` had been answered, but is not above it. */
  | { readonly type: "went-back"; readonly earlier: G; readonly later: G };

/**
 * Finds timestamps that were granted twice, or that do not increase in real time across all
 * callers. Omit unanswered requests. O(n log n).
 */
export function checkTimestampOrder<G extends TimestampGrant>(
  grants: readonly G[],
): readonly TimestampViolation<G>[] {
  const spans = grants.map((grant) => ({
    ...timesOf(grant),
    start: grant.first,
    end: grant.first + BigInt(grant.count),
    item: grant,
  }));
  return [
    ...overlaps(spans).map(violation("repeated")),
    ...stepsBack(spans).map(violation("went-back")),
  ];
}

/** A response that carries the epoch of the leader that sent it. */
export interface EpochAnswer extends Answered {
  readonly epoch: bigint;
}

/**
 * `later` was requested after `earlier` had been answered, but comes from a leader with a lower
 * epoch. "older-reign" means an older leadership.
 */
export interface EpochViolation<A> {
  readonly type: "older-reign";
  readonly earlier: A;
  readonly later: A;
}

/**
 * Finds responses from a leader that had already been replaced. Epochs must not decrease in real
 * time, across all callers. O(n log n).
 */
export function checkEpochOrder<A extends EpochAnswer>(
  answers: readonly A[],
): readonly EpochViolation<A>[] {
  return stepsBack(
    answers.map((answer) => ({
      ...timesOf(answer),
      start: answer.epoch,
      end: answer.epoch,
      item: answer,
    })),
  ).map(violation("older-reign"));
}

/** A GetCurrentMaxSafe response. Every timestamp granted later is above this millisecond. */
export interface SafePointRead extends Answered {
  readonly safePhysicalMs: bigint;
}

/** `grant` was requested after `read` had been answered, but is not above that safe point. */
export interface SafePointViolation<R, G> {
  readonly type: "below-safe-point";
  readonly read: R;
  readonly grant: G;
}

/**
 * Finds timestamps that are not above a safe point that was read before they were requested. A node
 * that is not serving returns 0, which no timestamp can violate.
 */
export function checkSafePoint<R extends SafePointRead, G extends TimestampGrant>(
  reads: readonly R[],
  grants: readonly G[],
): readonly SafePointViolation<R, G>[] {
  const spans: (Span & { readonly read?: R; readonly grant?: G })[] = [
    // A read limits later grants only, so it starts above every value; a grant limits nothing, so
    // it ends at 0.
    ...reads.map((read) => ({
      ...timesOf(read),
      start: HIGHEST,
      end: (read.safePhysicalMs + 1n) << 18n,
      read,
    })),
    ...grants.map((grant) => ({ ...timesOf(grant), start: grant.first, end: 0n, grant })),
  ];
  const found: SafePointViolation<R, G>[] = [];
  for (const { earlier, later } of stepsBack(spans)) {
    if (earlier.read !== undefined && later.grant !== undefined) {
      found.push({ type: "below-safe-point", read: earlier.read, grant: later.grant });
    }
  }
  return found;
}

/**
 * An answered AcquireLease or RenewLease call. If the holder acquires a lease that it already has,
 * the response repeats that lease.
 */
export interface RecordedLeaseGrant extends Answered {
  readonly type: "acquire" | "renew";
  readonly id: bigint;
  /** Identifies the holder together with its epoch, in any form. */
  readonly holder: string;
  readonly bound: bigint;
  readonly expiresAtMs: bigint;
}

export interface LeaseHistory {
  readonly grants: readonly RecordedLeaseGrant[];
  /**
   * Every renewal that was unanswered, or that a client retried until the lease had expired. It may
   * have taken effect up to `endedAt`, or at any later time if `endedAt` is absent.
   */
  readonly uncertainRenewals: readonly {
    readonly id: bigint;
    readonly invokedAt: bigint;
    readonly endedAt?: bigint | undefined;
  }[];
  /** Every requested release, including failed ones. Only answered ones have `respondedAt`. */
  readonly releases: readonly Release[];
  /** Renewals that were refused because the lease is unknown or has expired. */
  readonly unknown: readonly UnknownLease[];
  /** GetSafeFrontier responses from a serving node. */
  readonly frontiers: readonly FrontierRead[];
  /** Readings of the durable high water from a node's status. */
  readonly highWaters: readonly HighWaterRead[];
}

export interface Release {
  readonly id: bigint;
  readonly invokedAt: bigint;
  readonly respondedAt?: bigint | undefined;
}

export interface UnknownLease extends Answered {
  readonly id: bigint;
  /** An upper bound on every server's clock at the response, in milliseconds since 1970. */
  readonly atMs: bigint;
}

export interface FrontierRead extends Answered {
  readonly frontierMs: bigint;
  /** An upper bound on every server's clock at the response, in milliseconds since 1970. */
  readonly atMs: bigint;
}

export interface HighWaterRead extends Answered {
  readonly highWaterMs: bigint;
}

export type LeaseViolation =
  /** Two holders, or two epochs of one holder, received the same id. */
  | {
      readonly type: "id-twice";
      readonly earlier: RecordedLeaseGrant;
      readonly later: RecordedLeaseGrant;
    }
  /** A lease was acquired or renewed after its release had been answered. */
  | { readonly type: "came-back"; readonly release: Release; readonly grant: RecordedLeaseGrant }
  /** A renewal was rejected as unknown or expired, although the lease was still valid. */
  | {
      readonly type: "forgotten";
      readonly grant: RecordedLeaseGrant;
      readonly answer: UnknownLease;
    }
  /** A later response for the same lease has a lower bound. */
  | {
      readonly type: "bound-fell";
      readonly earlier: RecordedLeaseGrant;
      readonly later: RecordedLeaseGrant;
    }
  /** The high water was read after a lease was granted, but is below its bound. */
  | {
      readonly type: "bound-not-covered";
      readonly grant: RecordedLeaseGrant;
      readonly read: HighWaterRead;
    }
  /** The frontier was above the bound of a lease that had neither expired nor been released. */
  | {
      readonly type: "frontier-above-bound";
      readonly grant: RecordedLeaseGrant;
      readonly read: FrontierRead;
    }
  | { readonly type: "frontier-fell"; readonly earlier: FrontierRead; readonly later: FrontierRead }
  | {
      readonly type: "high-water-fell";
      readonly earlier: HighWaterRead;
      readonly later: HighWaterRead;
    };

/**
 * Finds leases, frontiers and high waters that violate the lease guarantees, including across
 * restarts and leader changes. O(leases * frontier reads).
 */
export function checkLeases(history: LeaseHistory): readonly LeaseViolation[] {
  const frontiers = history.frontiers.map((read) => ({
    ...timesOf(read),
    start: read.frontierMs,
    end: read.frontierMs,
    item: read,
  }));
  const highWaters = history.highWaters.map((read) => ({
    ...timesOf(read),
    start: read.highWaterMs,
    end: read.highWaterMs,
    item: read,
  }));
  return [
    ...[...groupById(history.grants)].flatMap(([id, grants]) =>
      findViolationsOfLease(id, grants, history),
    ),
    ...findCoverageViolations(history),
    ...stepsBack(frontiers).map(violation("frontier-fell")),
    ...stepsBack(highWaters).map(violation("high-water-fell")),
  ];
}

/** @param grants all grants with this ID */
function findViolationsOfLease(
  id: bigint,
  grants: readonly RecordedLeaseGrant[],
  history: LeaseHistory,
): readonly LeaseViolation[] {
  const found: LeaseViolation[] = [];
  const releases = history.releases.filter((release) => release.id === id);
  // "A lease does not expire early" allows a release, which can take effect once it is requested.
  const ended = (by: Answered): boolean =>
    releases.some(({ invokedAt }) => invokedAt < by.respondedAt);
  const [first] = grants;
  for (const grant of grants) {
    // "Exclusive holders never overlap": callers that share a holder epoch receive the same lease.
    if (first !== undefined && grant.holder !== first.holder) {
      found.push({ type: "id-twice", earlier: first, later: grant });
    }
    const release = releases.find(
      ({ respondedAt }) => respondedAt !== undefined && respondedAt < grant.invokedAt,
    );
    if (release !== undefined) found.push({ type: "came-back", release, grant });
  }
  const bounds = grants.map((grant) => ({
    ...timesOf(grant),
    start: grant.bound,
    end: grant.bound,
    item: grant,
  }));
  found.push(...stepsBack(bounds).map(violation("bound-fell")));
  for (const read of history.frontiers) {
    const grant = ended(read) ? undefined : findLimitingGrant(grants, history, read);
    if (grant !== undefined && read.frontierMs > grant.bound) {
      found.push({ type: "frontier-above-bound", grant, read });
    }
  }
  for (const answer of history.unknown) {
    if (answer.id !== id || ended(answer)) continue;
    const grant = answeredBefore(grants, answer).find(
      ({ expiresAtMs }) => expiresAtMs > answer.atMs,
    );
    if (grant !== undefined) found.push({ type: "forgotten", grant, answer });
  }
  return found;
}

function answeredBefore(
  grants: readonly RecordedLeaseGrant[],
  { invokedAt }: Answered,
): readonly RecordedLeaseGrant[] {
  return grants.filter(({ respondedAt }) => respondedAt < invokedAt);
}

/**
 * Finds the grant whose bound the frontier in `read` must not exceed.
 * @returns undefined if the lease may have ended by then, or if its bound is uncertain
 */
function findLimitingGrant(
  grants: readonly RecordedLeaseGrant[],
  history: LeaseHistory,
  read: FrontierRead,
): RecordedLeaseGrant | undefined {
  const answered = answeredBefore(grants, read);
  if (answered.every(({ expiresAtMs }) => expiresAtMs <= read.atMs)) return undefined;
  const asked = grants.filter(({ invokedAt }) => invokedAt < read.respondedAt);
  const [id] = answered.map((grant) => grant.id);
  for (const renewal of history.uncertainRenewals) {
    if (renewal.id !== id || renewal.invokedAt >= read.respondedAt) continue;
    // "The safe frontier never decreases" limits the frontier by the lease's current bound. The
    // renewal may have raised it, and only a grant requested after the renewal shows the new one.
    const { endedAt } = renewal;
    if (endedAt === undefined || !asked.some(({ invokedAt }) => invokedAt > endedAt)) {
      return undefined;
    }
  }
  return asked.reduce<RecordedLeaseGrant | undefined>(
    (highest, grant) => (highest === undefined || grant.bound > highest.bound ? grant : highest),
    undefined,
  );
}

function findCoverageViolations({ grants, highWaters }: LeaseHistory): readonly LeaseViolation[] {
  const spans: (Span & { readonly grant?: RecordedLeaseGrant; readonly read?: HighWaterRead })[] = [
    ...grants.map((grant) => ({ ...timesOf(grant), start: HIGHEST, end: grant.bound, grant })),
    ...highWaters.map((read) => ({ ...timesOf(read), start: read.highWaterMs, end: 0n, read })),
  ];
  return stepsBack(spans).flatMap(({ earlier: { grant }, later: { read } }): LeaseViolation[] =>
    grant === undefined || read === undefined ? [] : [{ type: "bound-not-covered", grant, read }],
  );
}

/** Above every timestamp and every lease's bound. */
const HIGHEST = 1n << 64n;

function groupById(
  grants: readonly RecordedLeaseGrant[],
): ReadonlyMap<bigint, readonly RecordedLeaseGrant[]> {
  const groups = new Map<bigint, RecordedLeaseGrant[]>();
  for (const grant of grants) {
    const group = groups.get(grant.id);
    if (group === undefined) groups.set(grant.id, [grant]);
    else group.push(grant);
  }
  return groups;
}

function timesOf({ invokedAt, respondedAt }: Answered): Answered {
  return { invokedAt, respondedAt };
}

function violation<Type extends string>(
  type: Type,
): <T>(pair: Pair<{ readonly item: T }>) => {
  readonly type: Type;
  readonly earlier: T;
  readonly later: T;
} {
  return ({ earlier, later }) => ({ type, earlier: earlier.item, later: later.item });
}
