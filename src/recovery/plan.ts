/**
 * A backup, or the last disk of a cluster, lacks what was granted after it was written. This plans
 * how far `import` and `recover` raise such a state, from what the operator knows.
 */

import { encodeUtf8 } from "../base/encoding/bytes.ts";
import { U64_MAX } from "../base/encoding/u64.ts";
import { usageError } from "../base/exit-codes.ts";
import { isoTime } from "../format.ts";
import {
  DEFAULT_LIMITS,
  higherLimits,
  LIMIT_RANGES,
  type OracleLimits,
} from "../oracle/rules/limits.ts";
import type { Lease, OracleState, SequenceState } from "../oracle/rules/state.ts";
import { physicalMsOf, timestamp } from "../oracle/rules/timestamp.ts";
import { refuseGarbledKeys, refuseSimilarKeys } from "./lists/keys.ts";
import type { NamedLines } from "./lists/lines.ts";
import { CLOCK_JUMP_MS, EARLIEST_MS } from "./times.ts";

/** What the operator knows about the lost servers. Each field has a flag of the same name. */
export interface GrantedSince {
  /** The contents of `--sequences`. */
  readonly list?: NamedLines | undefined;
  readonly skip?: number;
  readonly allowSimilarKeys?: boolean;
  readonly above?: bigint;
  /** In ms. */
  readonly leaseTtlCeiling: number;
  /** In ms. */
  readonly windowAhead: number;
}

/** The state that is to be raised. */
export interface OutdatedState {
  readonly tables: Pick<OracleState, "highWater" | "clock" | "leases" | "limits">;
  /** All stored sequences, including the effects of earlier runs. */
  readonly sequences: ReadonlyMap<string, SequenceState>;
  /** The sequences before the first run. `--skip` counts from these, so it never adds up. */
  readonly original: ReadonlyMap<string, SequenceState>;
  /**
   * Sequences from which an application may have taken more values, in entries that only it can
   * read. They continue that much later than planned.
   */
  readonly uncertain?: ReadonlySet<string>;
}

/** A sequence after the restore. If `first` equals `next`, it has granted nothing. */
export interface PlannedSequence extends SequenceState {
  readonly key: string;
}

export interface RestorePlan {
  /** Stored sequences that continue at a higher value than `from`, the stored one. */
  readonly raised: readonly (PlannedSequence & { readonly from: bigint })[];
  /** Sequences that only the list has. */
  readonly created: readonly PlannedSequence[];
  /** Stored sequences that the list lacks; without a list, those that `--skip` does not cover. */
  readonly unlisted: readonly (PlannedSequence & { readonly isSkipped: boolean })[];
  /** With room for all sequences: the lost servers may have raised the limits. */
  readonly limits: OracleLimits;
  /** No timestamp up to this time, ms, will be granted. */
  readonly highWater: number;
  /** The longest duration of a lost lease, ms. */
  readonly leaseTtlMs: number;
  /** The time, ms, at which all lost leases have ended. */
  readonly leasesEnd: number;
}

export interface Restored extends RestorePlan {
  /** Holds the safe frontier back for the lost leases. Absent if the limits leave no room. */
  readonly hold: Lease | undefined;
}

/**
 * Each sequence continues at the highest of its stored value, its line and its skipped value.
 * @param nowMs a time after which the lost servers grant nothing
 * @throws ExitError for wrong usage if the state cannot be raised as asked.
 */
export function planRestore(state: OutdatedState, since: GrantedSince, nowMs: number): RestorePlan {
  if (since.list !== undefined) refuseGarbledKeys(since.list, state.sequences);
  if (since.list !== undefined && since.allowSimilarKeys !== true)
    refuseSimilarKeys(since.list, state.sequences);
  const sequences = planSequences(state, since);
  let leaseTtlMs = since.leaseTtlCeiling;
  for (const { ttlMs } of state.tables.leases()) leaseTtlMs = Math.max(leaseTtlMs, ttlMs);
  const leasesEnd = nowMs + leaseTtlMs;
  const highWater = Math.max(
    state.tables.highWater,
    leasesEnd + since.windowAhead,
    checkTimes(state, since.above, nowMs),
  );
  const limits = limitsFor(state, sequences.created);
  return { ...sequences, limits, highWater, leaseTtlMs, leasesEnd };
}

function planSequences(
  { sequences, original, uncertain }: OutdatedState,
  { list, skip }: GrantedSince,
): Pick<RestorePlan, "raised" | "created" | "unlisted"> {
  const listed = new Map(list?.sequences.map(({ key, next }) => [key, next]));
  const raised: RestorePlan["raised"][number][] = [];
  const unlisted: RestorePlan["unlisted"][number][] = [];
  for (const [key, { first, next: from }] of sequences) {
    const line = listed.get(key);
    const skipped = skipFrom(key, original.get(key), skip);
    const next = [line ?? 0n, skipped ?? 0n].reduce((a, b) => (a > b ? a : b), from);
    // a sequence that has granted nothing may begin anywhere
    const beginsAtLine = next === line && from === first && uncertain?.has(key) !== true;
    const planned = { key, first: beginsAtLine ? next : first, next };
    if (next > from) raised.push({ ...planned, from });
    const isSkipped = skipped !== undefined;
    if (line === undefined && (list !== undefined || (skip !== undefined && !isSkipped)))
      unlisted.push({ ...planned, isSkipped });
  }
  const created = [...listed]
    .filter(([key]) => !sequences.has(key))
    .map(([key, next]) => ({ key, first: next, next }));
  return { raised, created, unlisted };
}

function skipFrom(
  key: string,
  original: SequenceState | undefined,
  skip: number | undefined,
): bigint | undefined {
  if (original === undefined || skip === undefined) return undefined;
  const skipped = original.next + BigInt(skip);
  if (skipped <= U64_MAX) return skipped;
  throw usageError(
    `the sequence ${JSON.stringify(key)} stands at ${original.next}, and cannot go on ${skip} later: values end at ${U64_MAX}`,
  );
}

function limitsFor(
  { tables: { limits = DEFAULT_LIMITS }, sequences }: OutdatedState,
  created: readonly PlannedSequence[],
): OracleLimits {
  const keys = [...sequences.keys(), ...created.map(({ key }) => key)];
  const { through } = LIMIT_RANGES.maxKeys;
  if (keys.length > through)
    throw usageError(`there would be ${keys.length} sequences, and there may be ${through}`);
  const maxKeyBytes = keys.reduce((max, key) => Math.max(max, encodeUtf8(key).length), 1);
  return higherLimits(limits, { ...limits, maxKeys: keys.length, maxKeyBytes });
}

/**
 * @returns the time of `above`, ms; 0 without it.
 * @throws ExitError if `above` is not a timestamp, or a time is implausibly far ahead.
 */
function checkTimes({ tables }: OutdatedState, above: bigint | undefined, nowMs: number): number {
  const latest = Math.max(tables.highWater, tables.clock);
  if (latest > 0 && nowMs > latest + CLOCK_JUMP_MS)
    throw usageError(
      `the clock of this machine reads ${isoTime(nowMs)}, and the last time in this state is ${isoTime(latest)}: correct the clock`,
    );
  if (above === undefined) return 0;
  const aboveMs = physicalMsOf(timestamp(above));
  if (aboveMs < EARLIEST_MS)
    throw usageError(
      `--above ${above} is of ${isoTime(aboveMs)}: give a timestamp as \`tsoracle ts\` prints it, not a time`,
    );
  if (aboveMs > Math.max(nowMs, latest) + CLOCK_JUMP_MS)
    throw usageError(
      `--above ${above} is of ${isoTime(aboveMs)}, and the clock of this machine reads ${isoTime(nowMs)}: all timestamps between them would be skipped`,
    );
  return aboveMs;
}
