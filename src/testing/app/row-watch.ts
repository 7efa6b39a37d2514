/** Finds a row that a command or a migration has changed, without then setting or deleting its key. */
import { inspect, isDeepStrictEqual } from "node:util";
import { copyValue } from "../../machine/encoding/plain-values.ts";
import { identifyRow, type Key } from "../../machine/tables/keys.ts";
import { Watch } from "../../machine/tables/watch.ts";

export class UnstoredChange extends Error {}

export class RowWatch extends Watch {
  /** The objects that were read or set under each key, with what they were when it was last set. */
  readonly #rows = new Map<string, Map<unknown, unknown>>();
  readonly #identify: typeof identifyRow;

  /** A migration may store a row under its key in another table. */
  constructor(isMigration = false) {
    super();
    this.#identify = isMigration ? (_, key) => identifyRow("", key) : identifyRow;
  }

  override onRead(table: string, key: Key, row: unknown): void {
    const rows = this.#rows.getOrInsertComputed(this.#identify(table, key), () => new Map());
    rows.set(row, copy(row));
    this.deferred.push(() => {
      if (!rows.has(row) || isDeepStrictEqual(rows.get(row), copy(row))) return;
      throw new UnstoredChange(
        `changed the row ${inspect(key)} of table ${table}, but did not store the change. Call set after the change, or change a copy. If it is not meant to be stored, pass { strict: false }.`,
      );
    });
  }

  override onWrite(table: string, key: Key, written?: { readonly row: unknown }): void {
    super.onWrite(table, key, written);
    const rows = this.#rows.get(this.#identify(table, key));
    if (written === undefined) return rows?.clear();
    rows?.forEach((_, row) => void rows.set(row, copy(row)));
    this.onRead(table, key, written.row);
  }
}

/** Returns undefined for a row that has been changed into something that cannot be stored. */
function copy(row: unknown): unknown {
  try {
    return copyValue("a row", row);
  } catch {
    return undefined;
  }
}
