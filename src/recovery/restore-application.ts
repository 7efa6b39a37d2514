/** Turns the backup of an application into the directory of a new cluster's only node. */
import { isDrill } from "../lib/base/drills.ts";
import { usageError } from "../lib/base/exit-codes.ts";
import type { ReplacingDisk } from "../lib/disk/disk.ts";
import { nodeDisk } from "../lib/disk/node-disk.ts";
import { guardStorage } from "../lib/disk/storage-error.ts";
import { createLogEnd, listOriginRows, type OriginRow } from "../machine/origins.ts";
import { isConsumer, isHold } from "../oracle/rules/lost-leases.ts";
import { OracleTables } from "../oracle/rules/state.ts";
import { ALONE } from "../paxos/forming/member-list.ts";
import { buildDirectory, completeDirectory } from "../paxos/storage/offline/new-directory.ts";
import { clearUnformed } from "../paxos/storage/offline/unformed-directory.ts";
import type { ApplicationState } from "./backup-file.ts";
import { createClusterId, firstNode, storePredecessors } from "./first-node.ts";
import { addOrigin, describeLastCommand } from "./new-origin.ts";
import type { Archived, GrantedSince, Restored } from "./plan.ts";
import { raiseBackup } from "./raise-backup.ts";

export interface ApplicationBackup {
  readonly tables: OracleTables;
  readonly application: ApplicationState;
  /** Present if an archive has been applied. */
  readonly archived?: Archived | undefined;
  /** The time of the newest command that was applied from an archive, in ms, or 0. */
  readonly lastCommandMs?: number | undefined;
}

/**
 * No node starts on the directory until it is complete, and an interrupted run can be repeated. The
 * files of a stopped node without data are replaced.
 * @param backup its `tables` are raised
 * @throws OracleError TSO_WRONG_FORMAT if the directory contains other data; TSO_LOCKED;
 * TSO_STORAGE. ExitError if a sequence cannot be raised as requested.
 */
export async function restoreApplication(
  directory: string,
  backup: ApplicationBackup,
  since: GrantedSince,
  { disk, nowMs }: { disk: ReplacingDisk; nowMs: number } = { disk: nodeDisk, nowMs: Date.now() },
): Promise<Restored> {
  const { tables, application, archived } = backup;
  const { drill = false } = since;
  if (archived?.lostGrants !== undefined && since.list === undefined && !drill) {
    throw usageError(
      `${archived.lostGrants}, so the archive lacks the numbers of getSeq since its last base backup. Put the file back, use another archive, or specify --sequences FILE with the next value of every sequence. Nothing was changed`,
    );
  }
  const unusedFeatures = {
    claims: tables.claims.count === 0 && archived?.hasOracleNumbers !== true,
    leases: [...tables.leases()].every(({ holder }) => isHold(holder) || isConsumer(holder)),
  };
  const restored = raiseBackup(tables, new OracleTables(), since, nowMs, {
    exportedAtMs: application.exportedAtMs,
    isFromDrill: isDrill(application.clusterId),
    hasArchivedCommands: (archived?.highWater ?? 0) > 0,
  });
  // This follows `raiseBackup`, which must hold the safe frontier at the backup's high water.
  const highWater = Math.max(restored.highWater, archived?.highWater ?? 0);
  tables.change({ type: "high-water", highWater });
  // As in `selectPortable`, the reuse time concerns only the servers of the source.
  tables.change({ type: "reuse", reuseMs: 0 });
  if (archived !== undefined) tables.change({ type: "limits", limits: restored.limits });
  const node = { clusterId: createClusterId(drill), node: ALONE.id, address: ALONE.address };
  const origin = {
    clusterId: node.clusterId,
    parentId: application.clusterId,
    seen: archived?.seen ?? [createLogEnd(application.clusterId, application.entry)],
  };
  const feeds: OriginRow[] = [];
  const lastCommands: string[] = [];
  const earlier: OriginRow[] = [];
  const machines = addOrigin(application, origin, (row, state) => {
    feeds.push(row);
    earlier.push(...listOriginRows(state));
    lastCommands.push(describeLastCommand(row.from.machine, state));
  });
  await guardStorage(directory, () => disk.makeDirectory(directory));
  const lock = await disk.lock(directory);
  try {
    await clearUnformed(disk, directory);
    await buildDirectory(disk, directory, {
      command: "restoreBackup, or tsoracle import",
      ...firstNode(node, tables, machines),
    });
    const replaced = drill ? [] : listReplaced([origin, ...earlier]);
    await storePredecessors(disk, directory, node.clusterId, replaced);
    await completeDirectory(disk, directory);
  } finally {
    await lock.release();
  }
  return {
    ...restored,
    highWater,
    archived,
    feeds,
    lastCommands,
    lastCommandMs: backup.lastCommandMs,
    unusedFeatures,
    isApplication: true,
    isDrill: drill,
    skip: since.skip,
  };
}

/**
 * M10. A restore replaces its ancestors, and also the other clusters in its archives, such as the
 * result of an earlier attempt.
 */
function listReplaced(origins: readonly Pick<OriginRow, "parentId" | "seen">[]): readonly string[] {
  return origins.flatMap(({ parentId, seen }) => [parentId, ...seen.map((end) => end.clusterId)]);
}
