import { type Logger, silentLogger } from "../../base/logger.ts";
import { integerOption, mustHave } from "../../base/options.ts";
import { DAY_MS, HOUR_MS } from "../../format.ts";
import type { ConsensusDriver } from "../../oracle/driver.ts";
import type { ClaimSettings } from "../../oracle/rules/claims/claim.ts";
import { RETENTION_MS_MIN } from "../../oracle/rules/claims/rules.ts";
import {
  DEFAULT_LIMITS,
  type GivenLimits,
  type OracleLimits,
  resolveLimits,
} from "../../oracle/rules/limits.ts";
import { PHYSICAL_MS_MAX } from "../../oracle/rules/timestamp.ts";
import { type OptionNames, warnOfUnknownOptions } from "../../unknown-options.ts";
import type { LogStatus } from "./log-status.ts";

export interface OracleServerOptions {
  /**
   * Decides and stores. This server subscribes to its leadership; the caller closes it after the
   * server.
   */
  readonly driver: ConsensusDriver;
  /**
   * How far the durable window of timestamps reaches beyond the clock, ms, 1 to 3600000. A restart
   * may skip this much.
   * @defaultValue 3000
   */
  readonly windowAheadMs?: number | undefined;
  /**
   * How far the first window after a leader change reaches beyond its first timestamp, ms, 1 to
   * 3600000.
   * @defaultValue 1000
   */
  readonly failoverAdvanceMs?: number | undefined;
  /**
   * A clock further than this beyond the durable high water is refused, ms, from 1000. At a
   * take-over, the highest clock reading on record counts too, if it is later. The default lets a
   * server go on that was off, or asleep, for years. More than a day beyond is logged as a warning.
   * @defaultValue 315360000000, 10 years of 365 days
   */
  readonly maxClockJumpMs?: number | undefined;
  /** Accepts any clock until this server's first take-over has succeeded. @defaultValue false */
  readonly acceptClockJump?: boolean | undefined;
  /** The shortest time to live that a lease may ask for, ms. @defaultValue 5000 */
  readonly leaseTtlFloorMs?: number | undefined;
  /** The longest one, ms. @defaultValue 300000 */
  readonly leaseTtlCeilingMs?: number | undefined;
  /**
   * Limits of the oracle's state, which are stored with it: the first take-over sets them. Later, a
   * limit that is given here and is higher raises the one on record once this server leads; one
   * that is lower is ignored with a warning.
   */
  readonly limits?: GivenLimits | undefined;
  /** Claims: `getSeq(key, count, { claim })`. */
  readonly claims?: ServerClaimOptions | undefined;
  /**
   * Requests that may wait for the driver; more are refused at once.
   * @defaultValue 16384
   */
  readonly pendingMax?: number | undefined;
  /** Interval of the heartbeat log line, ms; 0 disables it. @defaultValue 10000 */
  readonly heartbeatMs?: number | undefined;
  /**
   * Returns ms since 1970, from 0; a fraction is dropped. Timestamps follow it, and leases last by
   * its steps forward.
   * @defaultValue the system's clock; leases then last for the time that passes, whatever it reads
   */
  readonly clock?: (() => number) | undefined;
  readonly logger?: Logger | undefined;
  /**
   * Returns the status of the log under the driver, for `tsoracle status`: `() => node.status()` of
   * a PaxosNode.
   * @defaultValue no log status is reported
   */
  readonly logStatus?: (() => LogStatus | undefined) | undefined;
}

export interface ServerClaimOptions {
  /**
   * New claims are refused while there are so many, 1 to 10000000. With a million, a server takes
   * 200 to 400 MiB of memory.
   * @defaultValue 1000000
   */
  readonly max?: number | undefined;
  /**
   * For how long a claim is kept, ms: 0, which is for ever, or an hour or longer. Where claims are
   * forgotten, each must be used with `since`.
   * @defaultValue 0
   */
  readonly retentionMs?: number | undefined;
  /**
   * Sessions of clients at a time, 0 to 1000000. A client takes one before its first number, so
   * that it can repeat requests that got no answer; it lasts two hours after the last request.
   * Above 80 % of this limit, the least recently used sessions are closed.
   * Without a session, such a request has an unknown outcome. With 0, earlier releases can read
   * what this server stores, until the first claim.
   * @defaultValue 100000
   */
  readonly maxSessions?: number | undefined;
}

export type ServingOptions = {
  readonly [Name in keyof Omit<OracleServerOptions, "claims">]-?: Exclude<
    OracleServerOptions[Name],
    undefined
  >;
} & {
  /** With defaults, for the first take-over. */
  readonly limits: OracleLimits;
  readonly givenLimits: GivenLimits;
  readonly claims: ClaimSettings;
};

export const SERVER_OPTIONS: OptionNames<OracleServerOptions> = {
  driver: true,
  windowAheadMs: true,
  failoverAdvanceMs: true,
  maxClockJumpMs: true,
  acceptClockJump: true,
  leaseTtlFloorMs: true,
  leaseTtlCeilingMs: true,
  limits: true,
  claims: true,
  pendingMax: true,
  heartbeatMs: true,
  clock: true,
  logger: true,
  logStatus: true,
};

/**
 * Fills in defaults and validates the values and how they relate. @throws OracleError
 * TSO_INVALID_OPTION
 */
export function resolveServerOptions(options: OracleServerOptions): ServingOptions {
  mustHave(
    "driver",
    options.driver,
    ["leadership", "submit", "confirm", "view"],
    "a ConsensusDriver: await fileDriver({ directory }), or logDriver({ log, machine })",
  );
  warnOfUnknownOptions("claims", options.claims, {
    max: true,
    retentionMs: true,
    maxSessions: true,
  });
  warnOfUnknownOptions("limits", options.limits, DEFAULT_LIMITS);
  const clock = wholeClock(options.clock ?? Date.now);
  clock(); // a clock that fails is refused here, not at the first request
  const leaseTtlCeilingMs = integerOption(
    "leaseTtlCeilingMs",
    options.leaseTtlCeilingMs ?? 300_000,
    {
      from: 1,
      through: 365 * DAY_MS,
    },
  );
  return {
    driver: options.driver,
    windowAheadMs: integerOption("windowAheadMs", options.windowAheadMs ?? 3_000, {
      from: 1,
      through: HOUR_MS,
    }),
    failoverAdvanceMs: integerOption("failoverAdvanceMs", options.failoverAdvanceMs ?? 1_000, {
      from: 1,
      through: HOUR_MS,
    }),
    maxClockJumpMs: integerOption("maxClockJumpMs", options.maxClockJumpMs ?? 3_650 * DAY_MS, {
      from: 1_000,
      through: PHYSICAL_MS_MAX,
    }),
    acceptClockJump: options.acceptClockJump ?? false,
    leaseTtlFloorMs: integerOption("leaseTtlFloorMs", options.leaseTtlFloorMs ?? 5_000, {
      from: 1,
      through: leaseTtlCeilingMs,
    }),
    leaseTtlCeilingMs,
    limits: resolveLimits(options.limits),
    givenLimits: options.limits ?? {},
    claims: claimSettings(options.claims),
    pendingMax: integerOption("pendingMax", options.pendingMax ?? 16_384, {
      from: 1,
      through: 1_000_000,
    }),
    heartbeatMs: integerOption("heartbeatMs", options.heartbeatMs ?? 10_000, {
      from: 0,
      through: DAY_MS,
    }),
    clock,
    logger: options.logger ?? silentLogger,
    logStatus: options.logStatus ?? (() => undefined),
  };
}

function claimSettings({
  max,
  retentionMs = 0,
  maxSessions,
}: ServerClaimOptions = {}): ClaimSettings {
  const from = retentionMs === 0 ? 0 : RETENTION_MS_MIN;
  return {
    maxClaims: integerOption("claims.max", max ?? 1_000_000, { from: 1, through: 10_000_000 }),
    retentionMs: integerOption("claims.retentionMs", retentionMs, {
      from,
      through: 3_650 * DAY_MS,
    }),
    maxSessions: integerOption("claims.maxSessions", maxSessions ?? 100_000, {
      from: 0,
      through: 1_000_000,
    }),
  };
}

/**
 * A clock passed as an option may return fractions. Its readings are stored, so each must be a
 * whole number of ms.
 */
function wholeClock(clock: () => number): () => number {
  return () =>
    integerOption("clock()", Math.floor(clock()), { from: 0, through: Number.MAX_SAFE_INTEGER });
}
