/**
 * Replays a machine without maintaining its indexes or its feed, and keeps only some of its rows.
 */
import type { CommandItem } from "../../../machine/feed.ts";
import { addChunk, decodeChunk, restoreBookkeeping } from "../../../machine/snapshot.ts";
import { type MachineState, openRows } from "../../../machine/state.ts";
import { isHidden } from "../../../machine/tables/catalog.ts";
import { decodeKey, type Key } from "../../../machine/tables/keys.ts";
import { toStoredRow } from "../../../machine/tables/rows.ts";
import { decodeWrites } from "../../../machine/tables/writes.ts";
import { OracleMachine } from "../../../oracle/rules/machine.ts";
import { TableReader } from "../../../recovery/state/table-reader.ts";

export type RowFilter = (table: string, key: Key) => boolean;

export class PartialReader extends TableReader {
  readonly #keeps: RowFilter;

  constructor(keeps: RowFilter) {
    super(new OracleMachine());
    this.#keeps = keeps;
  }

  override applyCommand(item: CommandItem): void {
    for (const { table, key, row } of decodeWrites(item.writes)) {
      const rows = openRows(this.state, table);
      if (this.#keeps(table, key)) rows.set(key, row);
    }
  }

  protected override restoreChunk(state: MachineState, bytes: Uint8Array): void {
    const chunk = decodeChunk(bytes);
    if (chunk.type === "catalog") {
      state.catalog = { indexes: [], feed: chunk.feed };
    } else if (chunk.type !== "rows") {
      addChunk(state, chunk);
    } else if (isHidden(chunk.table)) {
      restoreBookkeeping(state, bytes);
    } else {
      const rows = openRows(state, chunk.table);
      for (const { key: encoded, row } of chunk.rows) {
        const key = decodeKey(chunk.table, encoded);
        if (this.#keeps(chunk.table, key)) rows.set(key, toStoredRow(row));
      }
    }
  }
}
