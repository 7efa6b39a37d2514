/**
 * Compares a time with the dates of commands, because a wrong clock can have dated any range.
 *
 * Dates that are out of order by at most a second cause only a warning, because machines and
 * leaders can disagree by that much.
 */
import { findOldest, readFeed } from "../../../machine/feed.ts";
import type { Rows } from "../../../machine/tables/rows.ts";
import type { OracleState } from "../../../oracle/rules/state.ts";
import { physicalMsOf, timestamp } from "../../../oracle/rules/timestamp.ts";
import { type Archive, type Base, CLOCK_STEP_MS } from "../files/bases.ts";
import { openBaseChain, readIntact } from "./chain.ts";
import { compareCommands, describeCommand, type NamedCommand } from "./omissions.ts";

const CURSORS_SHOWN = 8;

/**
 * Returns the latest time at which a command of one machine in a backup can have run.
 * @param takenMs the date of the backup
 * @param endMs the end of the archive. Only a fast clock dates anything after that.
 */
export function findLatestTime(
  feed: Rows,
  oracle: OracleState,
  takenMs: number,
  endMs: number,
): number {
  let latestMs = 0;
  // Timestamps never go back, so they limit the times of the commands that the feed lacks.
  let droppedMs = oracle.highWater;
  for (const { item } of readFeed(feed, findOldest(feed))) {
    if (item.type !== "command") continue;
    droppedMs = Math.min(droppedMs, physicalMsOf(timestamp(item.timestamp)));
    if (item.nowMs <= endMs) latestMs = Math.max(latestMs, item.nowMs);
  }
  const isMisdated = takenMs + CLOCK_STEP_MS < oracle.clock && oracle.clock <= endMs;
  return isMisdated ? Math.max(latestMs, droppedMs) : latestMs;
}

/** Returns a sentence with the commands at which the dates pass a refused time, if there are any. */
export async function suggestCursors(folders: readonly Archive[], ms: number): Promise<string> {
  const passing: NamedCommand[] = [];
  for (const { disk, root, bases } of folders) {
    const isLater = new Map<string, boolean>();
    for (const feed of bases.flatMap(({ machines }) => machines)) {
      const machine = feed.name;
      for await (const { cursor, item } of readIntact(openBaseChain(disk, root, feed))) {
        if (item.type === "migration") break;
        if (item.nowMs > ms && !isLater.get(machine)) passing.push({ machine, cursor, item });
        isLater.set(machine, item.nowMs > ms);
      }
    }
  }
  const choices = [...new Set(passing.sort(compareCommands).map(describeCommand))];
  if (choices.length === 0) return "";
  return `. Set until (--until) to the cursor of the first command to leave out, such as ${choices.slice(0, CURSORS_SHOWN).join("; or ")}`;
}

/**
 * Whether a wrong clock can have dated the end of a base. Its range then overlaps the next one, and
 * their ends are closer than the monotonic clocks have measured.
 */
export function hasMisdatedEnd({ bases }: Archive, base: Base): boolean {
  const next = bases.find(({ serial }) => serial > base.serial);
  if (next === undefined || base.throughMs <= next.fromMs + CLOCK_STEP_MS) return false;
  const measuredMs =
    base.history && next.history ? next.history.runningMs - base.history.runningMs : 0;
  return next.throughMs - base.throughMs < measuredMs - CLOCK_STEP_MS;
}
