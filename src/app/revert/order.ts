/**
 * Orders the rows of a revert, so that unique indexes hold after each group, and so between
 * batches.
 */
import { OracleError } from "../../lib/base/errors.ts";
import type { Group, Replacement } from "../../machine/built-ins/repair.ts";
import type { IndexSpec } from "../../machine/tables/catalog.ts";
import { decodeRow, findDuplicate } from "../../machine/tables/indexes.ts";
import { identifyRow } from "../../machine/tables/keys.ts";
import type { Scope } from "../../machine/tables/scope.ts";
import type { Pace } from "../calls/reads.ts";

interface Visit {
  readonly undo: Replacement;
  /** The row's position among the rows that have no group yet. */
  readonly at: number;
  /** The lowest such position that the row depends on. */
  lowest: number;
  readonly blockers: Replacement[];
}

/**
 * Groups and orders the rows. A row follows those that now have its earlier unique values. The
 * groups are the strongly connected components of that relation, by Tarjan's algorithm. A chain can
 * be as long as the table, so there is no recursion.
 */
export async function groupRows(
  undos: ReadonlyMap<string, Replacement>,
  listBlockers: (undo: Replacement) => readonly string[],
  pace: Pace,
): Promise<readonly Group[]> {
  const groups: Group[] = [];
  const positions = new Map<Replacement, number>();
  const ungrouped: Replacement[] = [];
  const path: Visit[] = [];
  const enter = (undo: Replacement): void => {
    const at = ungrouped.push(undo) - 1;
    const blockers = listBlockers(undo).flatMap((id) => undos.get(id) ?? []);
    positions.set(undo, at);
    path.push({ undo, at, lowest: at, blockers });
  };
  for (const first of undos.values()) {
    if (!positions.has(first)) enter(first);
    for (let visit = path.at(-1); visit !== undefined; visit = path.at(-1)) {
      await pace();
      const blocker = visit.blockers.pop();
      if (blocker !== undefined) {
        const position = positions.get(blocker);
        if (position === undefined) enter(blocker);
        else visit.lowest = Math.min(visit.lowest, position);
        continue;
      }
      path.pop();
      const parent = path.at(-1);
      if (parent !== undefined) parent.lowest = Math.min(parent.lowest, visit.lowest);
      if (visit.lowest < visit.at) continue;
      const group = ungrouped.splice(visit.at);
      for (const undo of group) positions.set(undo, Number.POSITIVE_INFINITY);
      groups.push(group);
    }
  }
  return groups;
}

/** Returns the rows that have a unique value of the earlier row, as `identifyRow` names them. */
export function findBlockers(
  scope: Scope,
  indexes: readonly IndexSpec[],
  undo: Replacement,
): string[] {
  const { table, key, row } = undo;
  return indexes.flatMap((index) => {
    if (index.table !== table || !index.isUnique) return [];
    try {
      const other = findDuplicate(index, scope.read(index.id), key, decodeRow(row));
      return other === undefined ? [] : identifyRow(table, other);
    } catch (error) {
      // A field that the index cannot hold blocks no row. The write reports it as a conflict.
      if (error instanceof OracleError) return [];
      throw error;
    }
  });
}
