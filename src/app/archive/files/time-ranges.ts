/** The times to which the bases of an archive can restore. */
import { isoTime } from "../../../lib/platform/format.ts";
import type { Base } from "./bases.ts";

export interface TimeRange {
  readonly fromMs: number;
  readonly throughMs: number;
}

/**
 * Returns the times that the bases cover, oldest first, with overlapping ranges joined.
 * @param all the bases that count, including damaged ones. No range ends after the newest of them.
 */
export function listRanges(bases: readonly Base[], all = bases): readonly TimeRange[] {
  const ranges: TimeRange[] = [];
  const endMs = all.at(-1)?.throughMs ?? 0;
  const begun = bases.filter((base) => all.includes(base) && base.fromMs <= endMs);
  for (const base of begun.sort((a, b) => a.fromMs - b.fromMs)) {
    const { fromMs } = base;
    const throughMs = Math.min(base.throughMs, endMs);
    const last = ranges.at(-1);
    if (last === undefined || fromMs > last.throughMs) ranges.push({ fromMs, throughMs });
    else ranges.splice(-1, 1, { ...last, throughMs: Math.max(last.throughMs, throughMs) });
  }
  return ranges;
}

export function formatRanges(bases: readonly Base[]): string {
  const ranges = listRanges(bases);
  return ranges.map((each) => `${isoTime(each.fromMs)} to ${isoTime(each.throughMs)}`).join(", ");
}
