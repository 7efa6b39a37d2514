/** Compares the order of values with the order of events in real time, for all history checkers. */

import { compare } from "../../lib/base/compare.ts";

/**
 * An operation that allocated or read the values `[start, end)` of an increasing counter. It took
 * effect at one instant between `invokedAt` and `respondedAt`.
 */
export interface Span {
  readonly start: bigint;
  readonly end: bigint;
  readonly invokedAt: bigint;
  readonly respondedAt: bigint;
}

export interface Pair<S> {
  readonly earlier: S;
  readonly later: S;
}

/**
 * Finds the spans that start below the end of a span that was answered before they were requested.
 * Returns one pair for each, with the highest such earlier span. Concurrent operations may have any
 * order. O(n log n).
 */
export function stepsBack<S extends Span>(spans: readonly S[]): readonly Pair<S>[] {
  const asked = [...spans].sort((a, b) => compare(a.invokedAt, b.invokedAt));
  const answered = [...spans].sort((a, b) => compare(a.respondedAt, b.respondedAt));
  const found: Pair<S>[] = [];
  let highest: S | undefined;
  let next = 0;
  for (const later of asked) {
    for (
      let before = answered[next];
      before !== undefined && before.respondedAt < later.invokedAt;
      before = answered[++next]
    ) {
      if (highest === undefined || before.end > highest.end) highest = before;
    }
    if (highest !== undefined && later.start < highest.end) found.push({ earlier: highest, later });
  }
  return found;
}

/**
 * Finds the spans that share a value with a span that begins at or below their start. Returns one
 * pair for each. Empty spans share nothing. O(n log n).
 */
export function overlaps<S extends Span>(spans: readonly S[]): readonly Pair<S>[] {
  const found: Pair<S>[] = [];
  let highest: S | undefined;
  for (const next of spans
    .filter(({ start, end }) => start < end)
    .sort((a, b) => compare(a.start, b.start))) {
    if (highest !== undefined && next.start < highest.end) {
      found.push({ earlier: highest, later: next });
    }
    if (highest === undefined || next.end > highest.end) highest = next;
  }
  return found;
}
