/**
 * Decides when an embedded leader may shorten a feed. A newer release may have raised the retention
 * to save a lagging consumer. A leader with the older release would lower it again, and discard
 * that consumer's changes, so a feed is shortened only while no consumer lags far behind.
 */

import type { PeerTimers } from "../../lib/platform/timers.ts";
import { listConsumers } from "../../machine/built-ins/cursors.ts";
import { hasCursor, measureAfter, parseCursor, resolveCursor } from "../../machine/feed.ts";
import { FEED_TABLE } from "../../machine/tables/catalog.ts";
import type { RowsByTable } from "../../machine/tables/rows.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";

export interface FeedRetentionParts {
  readonly timers: Pick<PeerTimers, "now">;
  /** Receives a sentence whose subject is the machine, and the consumer that it names. */
  readonly warn: (what: string, consumer: string) => void;
}

/** The interval at which lags are measured, which reads every change that a consumer still needs. */
const MEASURE_EVERY_MS = 30_000;

export class FeedRetention {
  readonly #machine: DefinedMachine;
  readonly #parts: FeedRetentionParts;
  #measuresAt = Number.NEGATIVE_INFINITY;

  constructor(machine: DefinedMachine, parts: FeedRetentionParts) {
    this.#machine = machine;
    this.#parts = parts;
  }

  /** Returns the retention that the catalog should have next, in bytes, or 0 without a feed. */
  choose(): number {
    const { definition, state } = this.#machine;
    const current = state.catalog.feed?.retentionBytes ?? 0;
    // A release without a feed may be older than the feed, so it keeps it.
    const declared = definition.feed?.retentionBytes ?? current;
    return declared >= current || this.#canShorten(current, declared) ? declared : current;
  }

  /** A lag may take half of the new retention, which leaves the other half for further changes. */
  #canShorten(current: number, declared: number): boolean {
    const { timers, warn } = this.#parts;
    if (timers.now() < this.#measuresAt) return false;
    this.#measuresAt = timers.now() + MEASURE_EVERY_MS;
    const lagMax = Math.floor(declared / 2);
    const lagging = measureLags(this.#machine.state.tables).filter(({ bytes }) => bytes > lagMax);
    for (const { name, bytes } of lagging) {
      warn(
        `keeps a feed of ${current} bytes instead of ${declared}, because consumer ${name} lags by ${bytes} bytes, and the limit is ${lagMax}. Let it catch up. If it is no longer used, register it with a handler that does nothing`,
        name,
      );
    }
    return lagging.length === 0;
  }
}

/** Returns the part of the feed that each stored cursor needs. A lost cursor needs nothing. */
function measureLags(tables: RowsByTable): readonly { name: string; bytes: number }[] {
  const feed = tables.get(FEED_TABLE);
  if (feed === undefined) return [];
  return [...listConsumers(tables)].flatMap(([name, { cursor, rebuild }]) => {
    // After a rebuild, the consumer continues from the point at which that began.
    const stored = parseCursor(rebuild?.cursor ?? cursor);
    const after = stored && resolveCursor(feed, stored);
    if (after === undefined || !hasCursor(feed, after)) return [];
    return { name, bytes: measureAfter(feed, after) };
  });
}
