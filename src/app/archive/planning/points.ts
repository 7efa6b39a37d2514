/**
 * Points in an archive's history: how they are specified, and which base and commands precede one.
 */
import { inspect, isDeepStrictEqual, types } from "node:util";
import { invalidOption, OracleError } from "../../../base/errors.ts";
import { parseTime } from "../../../base/time.ts";
import type { Disk } from "../../../disk/disk.ts";
import { isoTime } from "../../../format.ts";
import { type Cursor, formatCursor, parseCursor } from "../../../machine/feed.ts";
import type { Pace } from "../../calls/reads.ts";
import {
  type Base,
  type BaseMachine,
  correctRanges,
  findContradiction,
  findLostFile,
  formatRanges,
  type TimeRange,
} from "../files/bases.ts";
import {
  type ArchivedChange,
  type Chain,
  openBaseChain,
  readChain,
  readIntact,
} from "../reading/chain.ts";
import { omitDetours } from "./histories.ts";

export type Point =
  | { readonly type: "end" }
  /** A time. Commands whose `tx.now` is later are left out, together with everything after them. */
  | { readonly type: "time"; readonly ms: number }
  /** The first change to leave out. */
  | { readonly type: "cursor"; readonly cursor: Cursor };

/** A change, and the base from which it can be reached. */
export interface Located extends ArchivedChange {
  readonly base: Base;
  readonly machine: BaseMachine;
}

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

/**
 * Returns the base from which `point` can be restored.
 * @throws OracleError TSO_INVALID_ARGUMENT if the archive does not cover the point
 */
export async function chooseBase(
  disk: Disk,
  root: string,
  bases: readonly Base[],
  point: Point,
): Promise<Base> {
  if (point.type === "cursor") return (await locateChange(disk, root, bases, point.cursor)).base;
  const newest = bases.at(-1);
  if (newest === undefined) throw refuseEmpty(root);
  if (point.type === "end") return newest;
  const covering = await listCovering(disk, root, omitDetours(bases), point.ms);
  const { complete, incomplete } = await splitByCompleteness(disk, root, covering);
  // A wrong clock can have extended any range, so an older base needs more evidence than that.
  const latest = complete.at(-1) ?? covering.at(-1);
  for (const base of [...complete, ...incomplete]) {
    if (base === latest) return base;
    if (await passesTime(disk, root, base, point.ms, latest?.throughMs ?? 0)) return base;
  }
  throw new OracleError(
    "TSO_INVALID_ARGUMENT",
    `the archive ${root} cannot restore ${isoTime(point.ms)}. It covers ${formatRanges(bases)}`,
  );
}

/**
 * Finds a change in any machine. It follows its base with no migration in between.
 * @throws OracleError TSO_INVALID_ARGUMENT if there is none, or TSO_WRONG_FORMAT
 */
export async function locateChange(
  disk: Disk,
  root: string,
  bases: readonly Base[],
  cursor: Cursor,
  pace?: Pace,
): Promise<Located> {
  if (bases.length === 0) throw refuseEmpty(root);
  let damage: unknown;
  // A base that has lost a file can still restore the points before that file.
  const { complete, incomplete } = await splitByCompleteness(disk, root, bases.toReversed());
  for (const base of [...complete, ...incomplete]) {
    for (const machine of base.machines) {
      if (cursor.position > machine.through.position) continue;
      try {
        const change = await findChange(openBaseChain(disk, root, machine), cursor, pace);
        if (change !== undefined) return { ...change, base, machine };
      } catch (error) {
        damage = error; // Another machine or a later base may have the change.
      }
    }
  }
  if (damage !== undefined) throw damage;
  throw new OracleError(
    "TSO_INVALID_ARGUMENT",
    `the archive ${root} has no change ${formatCursor(cursor)} after a base backup. It covers ${formatRanges(bases)}`,
  );
}

/**
 * Returns the timestamp of the first command to leave out, or undefined if there is none.
 * Timestamps follow real time across machines, so no command that stays can depend on one that is
 * left out.
 * @param endsAtMigration whether a migration ends the history, instead of being an error later
 * @throws OracleError TSO_INVALID_ARGUMENT if no chain has the cursor, or TSO_WRONG_FORMAT
 */
export async function findCut(
  chains: readonly Chain[],
  point: Point,
  endsAtMigration: boolean,
): Promise<bigint | undefined> {
  if (point.type === "end" && !endsAtMigration) return undefined;
  const wanted = point.type === "cursor" ? await findInChains(chains, point.cursor) : undefined;
  // A migration has no timestamp, so the other machines stop at the command that follows it.
  let cut = wanted?.item.type === "command" ? wanted.item.timestamp : undefined;
  for (const chain of chains) {
    let isMigrated = false;
    for await (const { cursor, item } of readChain(chain)) {
      if (item.type === "migration") {
        isMigrated ||= endsAtMigration || isDeepStrictEqual(cursor, wanted?.cursor);
        continue;
      }
      if (cut !== undefined && item.timestamp >= cut) break;
      if (isMigrated || (point.type === "time" && item.nowMs > point.ms)) {
        cut = item.timestamp;
        break;
      }
    }
  }
  return cut;
}

async function findInChains(chains: readonly Chain[], wanted: Cursor): Promise<ArchivedChange> {
  let damage: unknown;
  for (const chain of chains) {
    try {
      const found = await findChange(chain, wanted);
      if (found !== undefined) return found;
    } catch (error) {
      damage = error;
    }
  }
  if (damage !== undefined) throw damage;
  throw new OracleError(
    "TSO_INVALID_ARGUMENT",
    `the archive has no change ${formatCursor(wanted)} between the backup and the next migration. If the backup is later than that change, use an earlier one`,
  );
}

export async function findChange(
  chain: Chain,
  wanted: Cursor,
  pace?: Pace,
): Promise<ArchivedChange | undefined> {
  if (wanted.position <= chain.from.position) return undefined;
  for await (const change of readChain(chain)) {
    const { cursor, item } = change;
    if (cursor.position === wanted.position) {
      return cursor.hash === wanted.hash ? change : undefined;
    }
    if (item.type === "migration") break;
    await pace?.();
  }
  return undefined;
}

/**
 * Returns the bases whose range has a time. Their successors, and bases with a contradicted start,
 * count too if they have an earlier command.
 */
async function listCovering(
  disk: Disk,
  root: string,
  bases: readonly Base[],
  ms: number,
): Promise<readonly Base[]> {
  const ranges = correctRanges(bases);
  const covering: Base[] = [];
  for (const [at, base] of bases.entries()) {
    const { fromMs, throughMs } = ranges.get(base) ?? base;
    const isInRange = fromMs <= ms && (ms <= throughMs || at === bases.length - 1);
    if (isInRange) {
      covering.push(base);
      continue;
    }
    const isSuccessor = at > 0 && covering.at(-1) === bases[at - 1];
    if (!isSuccessor && ms > throughMs) continue;
    const older = isSuccessor ? covering[0] : findContradiction(bases, base);
    if (older && (await beginsWithin(disk, root, base, { fromMs: older.fromMs, throughMs: ms }))) {
      covering.push(base);
    }
  }
  return covering;
}

/** Whether the first command of any machine after a base's backup is dated within a range. */
async function beginsWithin(
  disk: Disk,
  root: string,
  base: Base,
  { fromMs, throughMs }: TimeRange,
): Promise<boolean> {
  for (const machine of base.machines) {
    const first = await readIntact(openBaseChain(disk, root, machine)).next();
    if (first.done || first.value.item.type !== "command") continue;
    const { nowMs } = first.value.item;
    if (fromMs <= nowMs && nowMs <= throughMs) return true;
  }
  return false;
}

/**
 * Whether a base's own commands show that it continues past `ms`. A command that is dated after
 * `endMs`, the end of a later base, shows only that a clock was wrong.
 */
async function passesTime(
  disk: Disk,
  root: string,
  base: Base,
  ms: number,
  endMs: number,
): Promise<boolean> {
  for (const machine of base.machines) {
    for await (const { item } of readIntact(openBaseChain(disk, root, machine))) {
      if (item.type === "migration") break;
      if (item.nowMs > ms && item.nowMs <= endMs) return true;
    }
  }
  return false;
}

async function splitByCompleteness(disk: Disk, root: string, bases: readonly Base[]) {
  const complete: Base[] = [];
  const incomplete: Base[] = [];
  for (const base of bases) {
    const lost = await findLostFile(disk, root, base);
    (lost === undefined ? complete : incomplete).push(base);
  }
  return { complete, incomplete };
}

function refuseEmpty(root: string): OracleError {
  return new OracleError(
    "TSO_WRONG_FORMAT",
    `${root} has no base backup. Specify the directory of the option archive. An archive of node.archive needs a backup file too`,
  );
}
