/** Finds a point among the changes of an archive. */
import { isDeepStrictEqual } from "node:util";
import { OracleError } from "../../../lib/base/errors.ts";
import type { Disk } from "../../../lib/disk/disk.ts";
import { type Cursor, formatCursor, isMigration } from "../../../machine/feed.ts";
import type { Pace } from "../../calls/reads.ts";
import { findLostFile } from "../files/base-list.ts";
import type { Base, BaseMachine } from "../files/bases.ts";
import { salvageItems } from "../files/segments.ts";
import { describeUncovered, type Point } from "../planning/points.ts";
import { type ArchivedChange, type Chain, openBaseChain, readChain } from "./chain.ts";

/** A change, and the base from which it can be reached. */
export interface Located extends ArchivedChange {
  readonly base: Base;
  readonly machine: BaseMachine;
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
  if (bases.length === 0) throw createEmptyArchiveError(root);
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
    describeUncovered([{ disk, root, bases }], { type: "cursor", cursor }),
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
  if (point.type === "end" && !(endsAtMigration && (await mayMigrate(chains)))) return undefined;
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

/** Looks for a migration without decoding the commands. An unreadable file may have one. */
async function mayMigrate(chains: readonly Chain[]): Promise<boolean> {
  for (const chain of chains) {
    for (const { path, disk = chain.disk } of chain.segments) {
      const items = await disk.read(path).then(salvageItems, () => undefined);
      if (items?.some((bytes) => isMigration({ bytes })) !== false) return true;
    }
  }
  return false;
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

async function splitByCompleteness(disk: Disk, root: string, bases: readonly Base[]) {
  const complete: Base[] = [];
  const incomplete: Base[] = [];
  for (const base of bases) {
    const lost = await findLostFile(disk, root, base);
    (lost === undefined ? complete : incomplete).push(base);
  }
  return { complete, incomplete };
}

export function createEmptyArchiveError(root: string): OracleError {
  return new OracleError(
    "TSO_WRONG_FORMAT",
    `${root} has no base backup. Check the mount, and specify the directory of the option archive. An archive of node.archive needs a backup file too`,
  );
}
