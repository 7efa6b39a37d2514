/** Reports where a restore has stopped, and what the archives have beyond that point. */
import { join } from "node:path";
import { OracleError } from "../../../base/errors.ts";
import { counted, isoTime } from "../../../format.ts";
import { type CommandItem, type Cursor, formatCursor } from "../../../machine/feed.ts";
import { type Archive, type Base, type BaseMachine, CLOCK_STEP_MS } from "../files/bases.ts";
import type { Step } from "../planning/plan.ts";
import type { Point } from "../planning/points.ts";
import { type ArchivedChange, listOwnSegments, readIntact } from "./chain.ts";
import type { Notes } from "./numbers.ts";

export interface NamedCommand {
  readonly machine: string;
  readonly cursor: Cursor;
  readonly item: CommandItem;
}

/** Where a restore has stopped in the feed of one machine. */
export interface Stop {
  readonly machine: string;
  readonly seed: number;
  readonly head: Cursor;
  /** The last command that the restored machine has, if it is known. */
  readonly last: NamedCommand | undefined;
}

/** The branch that a restore has followed, and every folder that may have more of it. */
interface Followed extends Pick<Step, "branch" | "required"> {
  readonly folders: readonly Archive[];
}

/**
 * Names the last applied command, the first omitted one, and the changes that no archive has.
 * @throws OracleError TSO_INVALID_ARGUMENT if omitted changes can precede the point
 */
export async function checkStops(
  followed: Followed,
  stops: readonly Stop[],
  until: Point,
  { lines, warnings }: Notes,
): Promise<void> {
  const omitted: NamedCommand[] = [];
  for (const stop of [...stops, ...listLaterFeeds(followed, stops)]) {
    const { first, readThrough, earlier } = await readOmitted(followed, stop, until);
    if (first !== undefined) omitted.push(first);
    if (earlier > 0) {
      warnings.add(
        `left out ${counted(earlier, "command")} of machine ${stop.machine} with an earlier time than the point, because a clock was wrong by up to ${CLOCK_STEP_MS} ms. Restore to a cursor instead`,
      );
    }
    const isLater = ({ through }: BaseMachine) => through.position > readThrough;
    const later = listFeeds(followed.branch, stop).filter(isLater);
    if (first !== undefined || later.length === 0) continue;
    const ends = later.map(
      ({ from, through }) => (from.position > readThrough ? from : through).position,
    );
    const changes = `changes ${readThrough + 1} to ${Math.min(...ends)} of machine ${stop.machine}`;
    if (listFeeds(followed.required, stop).some(isLater)) {
      throw new OracleError(
        "TSO_INVALID_ARGUMENT",
        `${changes} can precede the point, but are not in the archive's segments. Put back any missing files, omit any backup file, or choose another point`,
      );
    }
    warnings.add(`${changes} follow the restored point, and are not in the archive's segments`);
  }
  const last = stops
    .flatMap((stop) => stop.last ?? [])
    .sort(compareCommands)
    .at(-1);
  const [first] = omitted.sort(compareCommands);
  lines.push(
    `last applied command: ${last === undefined ? "none after the backup" : describeCommand(last)}`,
    `first omitted command: ${first === undefined ? "none in the archive" : describeCommand(first)}`,
  );
  if (until.type === "time" && until.ms === last?.item.nowMs) {
    warnings.add(
      `${last.item.command} ran exactly at ${isoTime(until.ms)}, and is included. To leave it out, restore to its cursor ${formatCursor(last.cursor)}`,
    );
  }
}

/** Returns the entries of one feed in some bases. */
export function listFeeds(bases: readonly Base[], { machine, seed }: Stop): readonly BaseMachine[] {
  const feeds = bases.flatMap(({ machines }) => machines);
  return feeds.filter((each) => each.name === machine && each.seed === seed);
}

/** Returns the start of each feed that was added after the restored point. */
function listLaterFeeds(followed: Followed, stops: readonly Stop[]): readonly Stop[] {
  const feeds = followed.branch.flatMap(({ machines }) => machines);
  const seeds = new Map(feeds.map(({ name, seed }) => [name, seed]));
  for (const { machine } of stops) seeds.delete(machine);
  return [...seeds].map(([machine, seed]) => ({
    machine,
    seed,
    head: { position: 0, hash: seed },
    last: undefined,
  }));
}

/**
 * Finds the first command after a stop. For a time, it also counts those that precede that time.
 */
async function readOmitted(followed: Followed, stop: Stop, until: Point) {
  let first: NamedCommand | undefined;
  let readThrough = stop.head.position;
  let earlier = 0;
  const feeds = listFeeds(followed.branch, stop);
  for await (const { cursor, item } of readAfter(followed, stop)) {
    readThrough = cursor.position;
    if (item.type !== "command") continue;
    first ??= { machine: stop.machine, cursor, item };
    if (until.type !== "time") break;
    if (item.nowMs > until.ms) continue;
    // A record that no range file lists yet is beyond the end of the archive.
    if (feeds.length > 0 && feeds.every(({ through }) => through.position < readThrough)) break;
    earlier += 1;
    if (item.nowMs >= until.ms - CLOCK_STEP_MS) continue;
    throw new OracleError(
      "TSO_INVALID_ARGUMENT",
      `cannot restore ${isoTime(until.ms)}, because that would leave out the earlier command ${describeCommand({ machine: stop.machine, cursor, item })}. A wrong clock can have made the time ambiguous`,
    );
  }
  return { first, readThrough, earlier };
}

/** Yields the changes after a stop, as far as the archives have them without a gap. */
async function* readAfter(
  { branch, folders }: Followed,
  { machine, seed, head }: Stop,
): AsyncGenerator<ArchivedChange> {
  let from = head;
  for (const archive of folders) {
    const { disk, root } = archive;
    const segments = await listOwnSegments(archive, machine, branch);
    for await (const change of readIntact({
      disk,
      directory: join(root, machine),
      segments,
      seed,
      from,
    })) {
      from = change.cursor;
      yield change;
    }
  }
}

export function compareCommands(a: NamedCommand, b: NamedCommand): number {
  return Number(a.item.timestamp - b.item.timestamp);
}

export function describeCommand({ machine, cursor, item }: NamedCommand): string {
  return `${item.command} of machine ${machine}, ${formatCursor(cursor)}, at ${isoTime(item.nowMs)}`;
}
