/** What the original tsoracle has granted, as the state of this one. */
import { DEFAULT_LIMITS, LIMIT_RANGES } from "../../rules/limits.ts";
import { type Lease, OracleTables } from "../../rules/state.ts";

export interface OriginalSequences {
  /** How many there may be. */
  readonly maxKeys: bigint;
  /** The next value of each key. All begin at 0. */
  readonly next: ReadonlyMap<string, bigint>;
}

/** It does not record which holder epoch has superseded a lease. */
export interface OriginalLease extends Omit<Lease, "supersededBy"> {
  readonly isSuperseded: boolean;
}

export interface OriginalState {
  readonly highWater: number;
  readonly sequences: OriginalSequences;
  readonly leases: readonly OriginalLease[];
}

/**
 * The lowest high water, 2025-01-01. The original's `init` takes any time; this oracle would take a
 * clock that is more than 10 years beyond it for wrong, and refuse to start.
 */
export const HIGH_WATER_MIN = Date.UTC(2025, 0, 1);

/**
 * The state from which this oracle goes on at `nowMs`, ms since 1970. Leases of the original expire
 * by the wall clock: it has answered as if those before `nowMs` did not exist, so they are left
 * out.
 */
export function tablesOfOriginal(
  { highWater, sequences, leases }: OriginalState,
  nowMs: number,
): OracleTables {
  const tables = new OracleTables();
  const maxKeys = Math.min(Number(sequences.maxKeys), LIMIT_RANGES.maxKeys.through);
  tables.change({
    type: "limits",
    limits: { ...DEFAULT_LIMITS, maxKeys: Math.max(maxKeys, DEFAULT_LIMITS.maxKeys) },
  });
  const clock = clockOf(leases, nowMs);
  tables.change({ type: "clock", clock });
  const highest = leases.reduce(
    (highest, { bound }) => Math.max(highest, bound),
    Math.max(highWater, HIGH_WATER_MIN),
  );
  tables.change({ type: "high-water", highWater: highest });
  for (const [key, next] of sequences.next)
    tables.change({ type: "sequence", key, first: 0n, next });
  const epochs = epochsByHolder(leases);
  for (const { isSuperseded, ...lease } of leases) {
    if (lease.expiresAtMs <= clock) continue;
    const supersededBy = isSuperseded ? epochs.get(keyOf(lease.holder)) : undefined;
    tables.change({ type: "lease", lease: { ...lease, supersededBy } });
  }
  return tables;
}

/**
 * A clock reading that the original has certainly seen, and by which the leases before `nowMs` have
 * expired. The wall clock itself is not recorded: if it were wrong, timestamps could not go back.
 */
function clockOf(leases: readonly OriginalLease[], nowMs: number): number {
  let clock = 0;
  for (const { expiresAtMs, ttlMs } of leases)
    clock = Math.max(clock, expiresAtMs <= nowMs ? expiresAtMs : expiresAtMs - ttlMs);
  return clock;
}

/** The highest epoch with which each holder has a lease. */
function epochsByHolder(leases: readonly OriginalLease[]): ReadonlyMap<string, bigint> {
  const epochs = new Map<string, bigint>();
  for (const { holder, holderEpoch } of leases) {
    const key = keyOf(holder);
    if (holderEpoch >= (epochs.get(key) ?? 0n)) epochs.set(key, holderEpoch);
  }
  return epochs;
}

/** A text for each sequence of bytes. */
function keyOf(holder: Uint8Array): string {
  return Buffer.from(holder).toString("latin1");
}
