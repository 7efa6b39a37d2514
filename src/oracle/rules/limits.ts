import { integerOption, type WholeRange } from "../../base/options.ts";

/**
 * Limits of the oracle's state. They are a part of it, because every replica must refuse the same
 * commands. The first take-over sets them; after that they can be raised, and never go down.
 */
export interface OracleLimits {
  /** How many sequences may exist. */
  readonly maxKeys: number;
  /** Bytes of a sequence's key, in UTF-8. */
  readonly maxKeyBytes: number;
  /** How many values one block may have. */
  readonly maxCount: number;
  /** How many sequences one batch may use. */
  readonly maxBatchKeys: number;
  /** How many leases may exist at a time, superseded ones included. */
  readonly maxLeases: number;
  /** Bytes of a lease holder's name. */
  readonly maxHolderBytes: number;
}

/** Bytes of a claim, in UTF-8. A part of the rules: it never changes. */
export const CLAIM_BYTES_MAX = 256;

export const DEFAULT_LIMITS: OracleLimits = {
  maxKeys: 10_000,
  maxKeyBytes: 128,
  maxCount: 65_536,
  maxBatchKeys: 128,
  maxLeases: 10_000,
  maxHolderBytes: 128,
};

/** Upper ends keep the state small: it lives in memory, and snapshots copy it. */
export const LIMIT_RANGES: Readonly<Record<keyof OracleLimits, WholeRange>> = {
  maxKeys: { from: 1, through: 1_000_000 },
  maxKeyBytes: { from: 1, through: 1_024 },
  maxCount: { from: 1, through: 0xffff_ffff },
  maxBatchKeys: { from: 1, through: 1_024 },
  maxLeases: { from: 1, through: 100_000 },
  maxHolderBytes: { from: 1, through: 1_024 },
};

/**
 * From this share of a limit on claims, sessions or their answers, servers warn. Above it, they
 * evict sessions.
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

/** The limits that somebody has set; defaults stand for the others. */
export type GivenLimits = { readonly [Name in keyof OracleLimits]?: number | undefined };

/** Fills in defaults. @throws OracleError TSO_INVALID_OPTION, naming the limit and its range. */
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

/** Each limit as the higher of the two. */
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
