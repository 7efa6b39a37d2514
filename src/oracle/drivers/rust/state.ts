/** Converts the state of Rust tsoracle to the state of this oracle. */
import { DEFAULT_LIMITS, LIMIT_RANGES } from "../../rules/limits.ts";
import { type Lease, OracleTables } from "../../rules/state.ts";

export interface RustSequences {
  /** The maximum number of sequences. */
  readonly maxKeys: bigint;
  /** The next value of each key. All sequences start at 0. */
  readonly next: ReadonlyMap<string, bigint>;
}

/** Rust tsoracle does not record which holder epoch superseded a lease. */
export interface RustLease extends Omit<Lease, "supersededBy"> {
  readonly isSuperseded: boolean;
}

export interface RustState {
  readonly highWater: number;
  readonly sequences: RustSequences;
  readonly leases: readonly RustLease[];
}

/**
 * The minimum high water, 2025-01-01. The `init` command of Rust tsoracle accepts any time, but
 * this oracle refuses to start if the clock is more than 10 years ahead of the high water.
 */
export const HIGH_WATER_MIN = Date.UTC(2025, 0, 1);

/**
 * Returns the state from which this oracle continues at `nowMs`, in ms since 1970. Rust tsoracle
 * expires leases by the wall clock, and already treats leases that expired before `nowMs` as
 * nonexistent, so they are omitted.
 */
export function convertRustState(
  { highWater, sequences, leases }: RustState,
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
  for (const [key, next] of sequences.next) {
    tables.change({ type: "sequence", key, first: 0n, next });
  }
  const epochs = epochsByHolder(leases);
  for (const { isSuperseded, ...lease } of leases) {
    if (lease.expiresAtMs <= clock) continue;
    const supersededBy = isSuperseded ? epochs.get(keyOf(lease.holder)) : undefined;
    tables.change({ type: "lease", lease: { ...lease, supersededBy } });
  }
  return tables;
}

/**
 * Returns a time that the clock of Rust tsoracle has certainly reached, and at which all leases
 * that expired before `nowMs` have expired. The wall clock itself is not stored: if it were wrong,
 * timestamps could never return to the correct time.
 */
function clockOf(leases: readonly RustLease[], nowMs: number): number {
  let clock = 0;
  for (const { expiresAtMs, ttlMs } of leases) {
    clock = Math.max(clock, expiresAtMs <= nowMs ? expiresAtMs : expiresAtMs - ttlMs);
  }
  return clock;
}

/** Returns the highest epoch among each holder's leases. */
function epochsByHolder(leases: readonly RustLease[]): ReadonlyMap<string, bigint> {
  const epochs = new Map<string, bigint>();
  for (const { holder, holderEpoch } of leases) {
    const key = keyOf(holder);
    if (holderEpoch >= (epochs.get(key) ?? 0n)) epochs.set(key, holderEpoch);
  }
  return epochs;
}

/** Maps each byte string to a distinct string. */
function keyOf(holder: Uint8Array): string {
  return Buffer.from(holder).toString("latin1");
}
