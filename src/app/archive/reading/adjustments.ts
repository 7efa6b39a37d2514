/** Restores what the feed does not record: the consumers' cursors, and the validity of indexes. */
import { OracleError } from "../../../lib/base/errors.ts";
import { applyCatalog } from "../../../machine/apply.ts";
import { listConsumers, restoreConsumer } from "../../../machine/built-ins/cursors.ts";
import { formatCursor } from "../../../machine/feed.ts";
import type { MachineState } from "../../../machine/state.ts";
import type { StoredIndex } from "../../../machine/tables/catalog.ts";
import { checkIndexable, decodeRow } from "../../../machine/tables/indexes.ts";
import { Rows } from "../../../machine/tables/rows.ts";
import type { Step } from "../planning/plan.ts";
import type { Notes } from "./numbers.ts";
import { listFeeds, type Stop } from "./omissions.ts";

/**
 * Restores the consumers' cursors. A consumer that passed the restored point, according to any base
 * of its history, has handled every change before it. A consumer may also have handled commands
 * that no archive has, so its copy can have rows that the cluster lacks. One with `rebuild`
 * therefore rebuilds whenever a node starts to run it, until its cursor has passed the restored
 * position.
 */
export function moveConsumers(
  state: MachineState,
  stop: Stop,
  source: Pick<Step, "base" | "branch">,
  { warnings }: Notes,
): void {
  const { machine, head } = stop;
  const recorded = source.base?.machines.find(({ name }) => name === machine)?.consumers ?? [];
  const ahead = listFeeds(source.branch, stop)
    .flatMap(({ consumers }) => consumers)
    .filter(({ cursor }) => cursor.position > head.position);
  for (const { name, cursor } of recorded) restoreConsumer(state, name, formatCursor(cursor));
  for (const name of listConsumers(state.tables).keys()) {
    if (ahead.some((each) => each.name === name)) {
      restoreConsumer(state, name, formatCursor(head));
    } else if (!recorded.some((each) => each.name === name)) {
      warnings.add(
        `consumer ${name} of machine ${machine} has its cursor from the backup, and will receive later changes again`,
      );
    }
  }
  for (const { name } of ahead) {
    warnings.add(`consumer ${name} of machine ${machine} has handled changes that were left out`);
  }
}

/**
 * Drops the indexes that are incomplete, or that the restored rows violate. Changes of the
 * catalog are not archived, so no leader may have checked the archived writes against the
 * backup's indexes. A release that declares a dropped index builds it again.
 */
export function dropBrokenIndexes(machine: string, state: MachineState, { warnings }: Notes): void {
  const isSound = (index: StoredIndex): boolean => {
    if (index.build !== undefined) return false;
    const entries = state.tables.get(index.id) ?? new Rows();
    try {
      for (const [key, row] of state.tables.get(index.table)?.entries() ?? []) {
        checkIndexable(index, entries, key, decodeRow(row));
      }
      return true;
    } catch (error) {
      if (!(error instanceof OracleError)) throw error;
      warnings.add(
        `dropped the index ${index.table}.${index.name} of machine ${machine}, because archived rows violate it`,
      );
      return false;
    }
  };
  applyCatalog(state, { ...state.catalog, indexes: state.catalog.indexes.filter(isSound) });
}
