/**
 * Bounds the *lead*, which is how far the high water is ahead of the leader's clock. The next
 * leader's timestamps begin at the high water, and a restore must assume a bound on it. The leader
 * chooses every number in its commands, so nothing of this is stored.
 */
import type { ServingOptions } from "../shared/options.ts";

export type LeadSettings = Pick<
  ServingOptions,
  "windowAheadMs" | "failoverAdvanceMs" | "timestampLeadLimitMs" | "leaseTtlCeilingMs"
>;

/** The longest window that begins beyond the usual lead, in ms. It has 26 million timestamps. */
const STEP_MS_MAX = 100;
/** What leases leave of a restore's assumption, for bursts and leader changes, in ms. */
const RESERVE_MS = 500;
/**
 * A lead that exceeds its bound by this many ms is from a wrong clock or a migration. A restore
 * detects it in a backup, and then allows for as many further tokens (`findClockLead`).
 */
const FOREIGN_LEAD_MS = 60_000;
/** Beyond the bound, tokens advance more slowly than the clock, so that an excess drains. */
const SPACING_MS = 1.1;

interface WindowStart {
  readonly firstMs: number;
  readonly now: number;
  /** How far this leader's timestamps have advanced, in ms. */
  readonly usedMs?: number;
}

/**
 * Returns how far a window may extend beyond `firstMs`, which is at most `wantedMs`. It ends no
 * later than it would if timestamps were not ahead, so the leads of restarts do not add up. A window
 * that begins even later grows only as it is used.
 */
export function fitWindow(
  settings: LeadSettings,
  wantedMs: number,
  { firstMs, now, usedMs = 0 }: WindowStart,
): number {
  const usualMs = Math.max(settings.windowAheadMs, settings.failoverAdvanceMs);
  const roomMs = now + Math.min(usualMs, findExplainedLeadMs(settings)) - firstMs;
  return Math.min(wantedMs, roomMs > 0 ? roomMs : Math.min(usedMs + 1, STEP_MS_MAX));
}

/**
 * Returns how much to reserve beyond a lease's `boundMs`, so that the next leases need no separate
 * write. It leaves them half a window of tokens.
 */
export function fitReserve(settings: LeadSettings, boundMs: number, now: number): number {
  const { windowAheadMs } = settings;
  const roomMs = now + findExplainedLeadMs(settings) - Math.ceil(windowAheadMs / 2) - boundMs;
  return Math.max(0, Math.min(windowAheadMs, roomMs));
}

/** Returns the highest lead that leases and windows can cause with these settings, in ms. */
export function findExplainedLeadMs(settings: LeadSettings): number {
  const { timestampLeadLimitMs, leaseTtlCeilingMs, windowAheadMs } = settings;
  return Math.min(timestampLeadLimitMs || Infinity, leaseTtlCeilingMs + windowAheadMs);
}

/**
 * Each token uses one millisecond, so more than 1,000 new leases a second raise the lead. This keeps
 * it within what `planHighWater` assumes. It reads the lead from the high water, so it carries over
 * to the next leader. It limits only the rate, and never waits for the clock to catch up.
 */
export class TokenPace {
  readonly #boundMs: number;
  /** The burst beyond the bound, which each new leader can add. */
  readonly #burstMs: number;
  /** The monotonic time of the last token that was paced. */
  #lastAt = Number.NEGATIVE_INFINITY;

  constructor({ leaseTtlCeilingMs, windowAheadMs }: LeadSettings) {
    const reserveMs = Math.min(RESERVE_MS, windowAheadMs / 2);
    this.#boundMs = leaseTtlCeilingMs + windowAheadMs - reserveMs;
    this.#burstMs = reserveMs / 16;
  }

  /** Returns how long to delay the acquisition of a token with this lead, in ms. */
  reserve(leadMs: number, monotonicMs: number): number {
    const excessMs = leadMs - this.#boundMs;
    if (excessMs <= 0) return 0;
    const burstMs = excessMs > FOREIGN_LEAD_MS + RESERVE_MS ? FOREIGN_LEAD_MS : this.#burstMs;
    this.#lastAt = Math.max(this.#lastAt + SPACING_MS, monotonicMs - burstMs);
    return this.#lastAt - monotonicMs;
  }
}
