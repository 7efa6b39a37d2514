import { type IntegerRange, integerOption } from "../../lib/base/options.ts";

/** The longest time for which a leader may reuse a confirmation, in ms. */
export const REUSE_MS_MAX = 1_000;

/**
 * The limits of the oracle's state. They are stored in the state, because every replica must refuse
 * the same commands. The first take-over sets them. After that they can be raised, but never
 * lowered.
 */
export interface OracleLimits {
  /** The maximum number of sequences. */
  readonly maxKeys: number;
  /** The maximum length of a sequence key, in UTF-8 bytes. */
  readonly maxKeyBytes: number;
  /** The maximum number of values in one block. */
  readonly maxCount: number;
  /** The maximum number of sequences in one batch. */
  readonly maxBatchKeys: number;
  /** The maximum number of leases, including superseded ones. */
  readonly maxLeases: number;
  /** The maximum length of a lease holder's name, in bytes. */
  readonly maxHolderBytes: number;
}

/** The maximum length of a claim, in UTF-8 bytes. It is part of the rules and must not change. */
export const CLAIM_BYTES_MAX = 256;

export const DEFAULT_LIMITS: OracleLimits = {
  maxKeys: 10_000,
  maxKeyBytes: 128,
  maxCount: 65_536,
  maxBatchKeys: 128,
  maxLeases: 10_000,
  maxHolderBytes: 128,
};

/** The upper bounds keep the state small, because it is held in memory and copied by snapshots. */
export const LIMIT_RANGES: Readonly<Record<keyof OracleLimits, IntegerRange>> = {
  maxKeys: { from: 1, through: 1_000_000 },
  maxKeyBytes: { from: 1, through: 1_024 },
  maxCount: { from: 1, through: 0xffff_ffff },
  maxBatchKeys: { from: 1, through: 1_024 },
  maxLeases: { from: 1, through: 100_000 },
  maxHolderBytes: { from: 1, through: 1_024 },
};

/**
 * Servers warn when claims, sessions or session answers reach this fraction of their limit. Above
 * it, they evict sessions.
 */
export const NEARLY_FULL = 0.8;

/** The order in which limits are written and compared. */
export const LIMIT_NAMES: readonly (keyof OracleLimits)[] = [
  "maxKeys",
  "maxKeyBytes",
  "maxCount",
  "maxBatchKeys",
  "maxLeases",
  "maxHolderBytes",
];

/** The limits that were set explicitly. The others use their defaults. */
export type GivenLimits = { readonly [Name in keyof OracleLimits]?: number | undefined };

/** Fills in defaults. @throws OracleError TSO_INVALID_OPTION, with the limit and its range. */
export function resolveLimits(limits: GivenLimits = {}): OracleLimits {
  const resolved = (name: keyof OracleLimits): number =>
    integerOption(name, limits[name] ?? DEFAULT_LIMITS[name], LIMIT_RANGES[name]);
  return {
    maxKeys: resolved("maxKeys"),
    maxKeyBytes: resolved("maxKeyBytes"),
    maxCount: resolved("maxCount"),
    maxBatchKeys: resolved("maxBatchKeys"),
    maxLeases: resolved("maxLeases"),
    maxHolderBytes: resolved("maxHolderBytes"),
  };
}

/** Returns the higher value of each limit. */
export function higherLimits(a: OracleLimits, b: OracleLimits): OracleLimits {
  const higher = (name: keyof OracleLimits): number => Math.max(a[name], b[name]);
  return {
    maxKeys: higher("maxKeys"),
    maxKeyBytes: higher("maxKeyBytes"),
    maxCount: higher("maxCount"),
    maxBatchKeys: higher("maxBatchKeys"),
    maxLeases: higher("maxLeases"),
    maxHolderBytes: higher("maxHolderBytes"),
  };
}

/** The first limit that differs, if any. */
export function differingLimit(a: OracleLimits, b: OracleLimits): keyof OracleLimits | undefined {
  return LIMIT_NAMES.find((name) => a[name] !== b[name]);
}
