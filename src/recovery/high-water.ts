/**
 * Bounds the timestamps and leases that an outdated state lacks. Every restore applies this rule,
 * and so does a running application that finds its data outdated.
 */
import type { OracleState } from "../oracle/rules/state.ts";

/** How far ahead of their clocks the lost servers could grant. */
export interface GrantReach {
  /** The maximum lease TTL of the lost servers, in ms. */
  readonly leaseTtlCeiling: number;
  /** How far ahead the lost servers reserved timestamps, in ms. */
  readonly windowAhead: number;
}

export interface HighWaterPlan {
  /** No timestamp at or below this time, in ms, will be issued. */
  readonly highWater: number;
  /** The longest possible TTL of a lost lease, in ms. */
  readonly leaseTtlMs: number;
  /** The time, in ms, by which all lost leases have expired. */
  readonly leasesEnd: number;
}

/**
 * A lease raises the high water to its end, and the next leader's timestamps begin there. The result
 * counts from the clock instead of the stored high water, so repeated raises do not add up.
 * @param nowMs a time after which the lost servers issue nothing
 * @param knownMs the latest physical time that any source shows to have been reserved
 */
export function planHighWater(
  tables: Pick<OracleState, "leases">,
  { leaseTtlCeiling, windowAhead }: GrantReach,
  { nowMs, knownMs }: { readonly nowMs: number; readonly knownMs: number },
): HighWaterPlan {
  let leaseTtlMs = leaseTtlCeiling;
  for (const { ttlMs } of tables.leases()) leaseTtlMs = Math.max(leaseTtlMs, ttlMs);
  const leasesEnd = nowMs + leaseTtlMs;
  return { highWater: Math.max(knownMs, leasesEnd + windowAhead), leaseTtlMs, leasesEnd };
}
