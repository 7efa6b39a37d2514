/**
 * The indexes and the feed of a machine. They are replicated data instead of code, so that every
 * release maintains them alike. Their rows are in hidden tables, whose names contain `#`.
 */
import { boolean, bytes, list, optional, record, text, whole } from "../base/encoding/shape.ts";

export interface IndexSpec {
  /** The name of the hidden table. It differs if any other field does. */
  readonly id: string;
  readonly table: string;
  readonly name: string;
  readonly fields: readonly string[];
  readonly isUnique: boolean;
}

export interface StoredIndex extends IndexSpec {
  /** Undefined once the index has every row. Writes maintain it from the beginning. */
  readonly build?: IndexBuild | undefined;
}

export interface IndexBuild {
  /** The encoded key of the last row that the build has added, if any. */
  readonly through?: Uint8Array | undefined;
  /** Why the build cannot continue. */
  readonly problem?: string | undefined;
}

export interface StoredFeed {
  /** The random first hash, which distinguishes this feed's cursors from those of any other. */
  readonly seed: number;
  readonly retentionBytes: number;
}

export interface Catalog {
  readonly indexes: readonly StoredIndex[];
  readonly feed?: StoredFeed | undefined;
}

export const EMPTY_CATALOG: Catalog = { indexes: [] };
export const FEED_TABLE = "#changes";

export function isHidden(table: string): boolean {
  return table.includes("#");
}

const spec = { id: text, table: text, name: text, fields: list(text), isUnique: boolean };
export const indexSpecShape = record<IndexSpec>(spec);

export const catalogShape = record<Catalog>({
  indexes: list(
    record<StoredIndex>({
      ...spec,
      build: optional(record<IndexBuild>({ through: optional(bytes), problem: optional(text) })),
    }),
  ),
  feed: optional(record<StoredFeed>({ seed: whole(2 ** 32 - 1), retentionBytes: whole() })),
});
