/** Iterates over copy-on-write clones of a machine's tables. */
import { OracleError } from "../../lib/base/errors.ts";
import { findVisibleHead, formatCursor } from "../../machine/feed.ts";
import { decodeRow } from "../../machine/tables/indexes.ts";
import { type Key, toKey } from "../../machine/tables/keys.ts";
import { resolveTableRange, scanRows } from "../../machine/tables/ranges.ts";
import { Rows } from "../../machine/tables/rows.ts";
import type { Range } from "../../machine/tables/table.ts";
import type { StateDeclaration, TableDeclaration } from "../../machine/types.ts";
import type { Pace } from "../calls/reads.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";

/**
 * The tables of a machine as of one log entry. Rows that change later stay in memory for as long as
 * the scan is referenced.
 */
export interface Scan<S extends StateDeclaration = StateDeclaration> {
  /** The cursor from which `node.changes` continues, or undefined if the machine has no feed. */
  readonly cursor: string | undefined;
  /** Yields the keys and rows of a table in order, and lets other work run in between. */
  entries<Name extends keyof S & string>(
    table: Name,
    range?: S[Name] extends TableDeclaration<infer K> ? Range<K> : never,
  ): AsyncIterable<S[Name] extends TableDeclaration<infer K, infer Row> ? [K, Row] : never>;
}

export function openScan(machine: DefinedMachine, pace: Pace): Scan {
  const { name, definition, activeDefinition, state } = machine;
  const names = Object.keys(definition.state);
  const tables = new Map(
    names.map((table) => [
      table,
      state.tables.get(definition.toStoredName(table))?.clone() ?? new Rows(),
    ]),
  );
  return {
    cursor: definition.feed && formatCursor(findVisibleHead(machine.openFeed().rows)),
    async *entries(table: string, range: Range<Key> = {}) {
      const rows = tables.get(table);
      if (rows === undefined) {
        throw new OracleError(
          "TSO_INVALID_ARGUMENT",
          `machine ${name} has no table ${table}. It has ${names.join(", ")}`,
        );
      }
      machine.checkReadable(table, activeDefinition);
      for (const [key, row] of scanRows(rows, resolveTableRange(table, rows, range))) {
        await pace();
        yield [toKey(table, key), decodeRow(row)];
      }
    },
  } as Scan;
}
