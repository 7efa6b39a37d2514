/** Points in an archive's history, and how they are specified. */
import { inspect, types } from "node:util";
import { invalidOption } from "../../../lib/base/errors.ts";
import { invariant } from "../../../lib/base/invariant.ts";
import { parseTime } from "../../../lib/base/time.ts";
import { isoTime } from "../../../lib/platform/format.ts";
import { type Cursor, formatCursor, parseCursor } from "../../../machine/feed.ts";
import type { Archive } from "../files/bases.ts";
import { formatRanges } from "../files/time-ranges.ts";

export type Point =
  | { readonly type: "end" }
  /** A time. Commands whose `tx.now` is later are left out, together with everything after them. */
  | { readonly type: "time"; readonly ms: number }
  /** The first change to leave out. */
  | { readonly type: "cursor"; readonly cursor: Cursor };

/**
 * Parses a cursor or a time.
 * @param name the option or flag, for the error
 * @throws OracleError TSO_INVALID_OPTION
 */
export function parsePoint(name: string, given: unknown): Point {
  const cursor = parseCursor(given);
  if (cursor !== undefined) return { type: "cursor", cursor };
  if (types.isDate(given) && !Number.isNaN(given.getTime())) {
    return { type: "time", ms: given.getTime() };
  }
  const time = typeof given === "string" ? parseTime(given) : undefined;
  if (time?.status === "instant") return { type: "time", ms: time.ms };
  const reason = time === undefined ? "" : ` (${time.problem})`;
  throw invalidOption(
    `${name} is ${inspect(given).slice(0, 200)}${reason}, but must be the cursor of a change, or a time with its zone, such as 2026-12-28T14:05:00+01:00 or 2026-12-28T13:05:00Z`,
  );
}

/** Explains that no base has a point. */
export function describeUncovered(archives: readonly Archive[], point: Point): string {
  invariant(point.type !== "end", "every base has an end");
  const problem =
    point.type === "time"
      ? `cannot restore ${isoTime(point.ms)}`
      : `has no change ${formatCursor(point.cursor)} after a base backup`;
  return archives
    .map(({ root, bases }) => `the archive ${root} ${problem}. It covers ${formatRanges(bases)}`)
    .join("; ");
}
