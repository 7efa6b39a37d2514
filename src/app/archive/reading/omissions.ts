/** Reports where a restore has stopped, and what the archives have beyond that point. */
import { join } from "node:path";
import { counted, isoTime } from "../../../format.ts";
import { type CommandItem, type Cursor, formatCursor } from "../../../machine/feed.ts";
import type { HistoryEnd } from "../../../machine/origins.ts";
import { type Archive, type BaseMachine, findLostFile } from "../files/bases.ts";
import { groupByCluster, toHistoryEnd } from "../planning/histories.ts";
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

/** The history that a restore has followed, and every archive that may have more of it. */
export interface Followed {
  readonly clusterId: string;
  readonly archives: readonly Archive[];
}

/** Names the last applied command, the first omitted one, and the changes that no archive has. */
export async function reportStops(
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
        `left out ${counted(earlier, "command")} of machine ${stop.machine} with an earlier time than the point, because a clock was wrong. Restore to a cursor instead`,
      );
    }
    const later = listFeeds(followed, stop).filter(({ through }) => through.position > readThrough);
    if (first !== undefined || later.length === 0) continue;
    const ends = later.map(
      ({ from, through }) => (from.position > readThrough ? from : through).position,
    );
    warnings.add(
      `changes ${readThrough + 1} to ${Math.min(...ends)} of machine ${stop.machine} follow the restored point, and are not in the archive's segments`,
    );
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

/** Returns the entries of one feed in all bases of the followed history. */
export function listFeeds(followed: Followed, { machine, seed }: Stop): readonly BaseMachine[] {
  return listAllFeeds(followed).filter((each) => each.name === machine && each.seed === seed);
}

/**
 * Returns the end of each history in the archives, unless a lost file hides some of its numbers.
 */
export async function listSeen(archives: readonly Archive[]): Promise<readonly HistoryEnd[]> {
  const seen: HistoryEnd[] = [];
  for (const { disk, root, bases } of archives) {
    for (const last of groupByCluster(bases).flatMap((group) => group.slice(-1))) {
      if ((await findLostFile(disk, root, last)) === undefined) seen.push(toHistoryEnd(last));
    }
  }
  return seen;
}

function listAllFeeds({ clusterId, archives }: Followed): readonly BaseMachine[] {
  return archives
    .flatMap(({ bases }) => bases)
    .filter((base) => base.clusterId === clusterId)
    .flatMap(({ machines }) => machines);
}

/** Returns the start of each feed that was added after the restored point. */
function listLaterFeeds(followed: Followed, stops: readonly Stop[]): readonly Stop[] {
  const seeds = new Map(listAllFeeds(followed).map(({ name, seed }) => [name, seed]));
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
  for await (const { cursor, item } of readAfter(followed, stop)) {
    readThrough = cursor.position;
    if (item.type !== "command") continue;
    first ??= { machine: stop.machine, cursor, item };
    if (until.type !== "time") break;
    if (item.nowMs <= until.ms) earlier += 1;
  }
  return { first, readThrough, earlier };
}

/** Yields the changes after a stop, as far as the archives have them without a gap. */
async function* readAfter(
  { clusterId, archives }: Followed,
  { machine, seed, head }: Stop,
): AsyncGenerator<ArchivedChange> {
  let from = head;
  for (const archive of archives) {
    const { disk, root } = archive;
    const segments = await listOwnSegments(archive, machine, clusterId);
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

function compareCommands(a: NamedCommand, b: NamedCommand): number {
  return Number(a.item.timestamp - b.item.timestamp);
}

export function describeCommand({ machine, cursor, item }: NamedCommand): string {
  return `${item.command} of machine ${machine}, ${formatCursor(cursor)}, at ${isoTime(item.nowMs)}`;
}
