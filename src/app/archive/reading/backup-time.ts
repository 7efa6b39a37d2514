/** Finds out from its contents how recent a backup is, because a slow clock can have dated it. */
import { HOUR_MS } from "../../../format.ts";
import { findOldest, readFeed } from "../../../machine/feed.ts";
import type { Rows } from "../../../machine/tables/rows.ts";
import { physicalMsOf, timestamp } from "../../../oracle/rules/timestamp.ts";
import type { TimeRange } from "../files/bases.ts";

/** The time by which windows and leases can put the oracle ahead of a correct clock. */
const AHEAD_MS = HOUR_MS;

/**
 * Returns the latest time of a machine's commands in a backup. Only a fast clock dates one after
 * the end of its base. If the feed has dropped every reliably dated command, and the oracle is far
 * ahead of the base's start, the result is the high water, which no earlier command exceeds.
 */
export function findLatestTime(feed: Rows, base: TimeRange, highWaterMs: number): number {
  const oldest = findOldest(feed);
  let latestMs = 0;
  let isReliable = oldest.position === 0;
  for (const { item } of readFeed(feed, oldest)) {
    if (item.type !== "command" || item.nowMs > base.throughMs) continue;
    latestMs = Math.max(latestMs, item.nowMs);
    isReliable ||= physicalMsOf(timestamp(item.timestamp)) - item.nowMs < AHEAD_MS;
  }
  const oracleMs = highWaterMs - AHEAD_MS;
  const isMisdated = base.fromMs < oracleMs && oracleMs <= base.throughMs;
  return isMisdated && !isReliable ? highWaterMs : latestMs;
}
