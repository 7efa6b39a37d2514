/** Sorted tables, as commands and readers see them. */
import { OracleError } from "../../base/errors.ts";
import { integerArgument } from "../../base/options.ts";
import { compareKeys, endOfPrefix, type Key, type KeyPart, type Position, toKey } from "./keys.ts";
import { type Rows, toRowBytes, toStoredRow } from "./rows.ts";
import type { Scope } from "./scope.ts";
import { decodeValue, encodeValue } from "./values.ts";

/** Selects the rows of a scan. A row must satisfy all conditions that are given. */
export interface Range<K extends Key> {
  /** The lowest key, inclusive. */
  readonly from?: K | undefined;
  /** The lowest key, exclusive. Pass the last key of a page to get the next page. */
  readonly after?: K | undefined;
  /** The highest key, exclusive. */
  readonly before?: K | undefined;
  /** The first characters of a string key, or the first elements of a tuple key. */
  readonly prefix?:
    | (K extends string ? string : K extends KeyPart ? never : readonly KeyPart[])
    | undefined;
  /** Starts at the highest key. @defaultValue false */
  readonly reverse?: boolean | undefined;
  /** The maximum number of rows. @defaultValue no limit */
  readonly limit?: number | undefined;
}

/**
 * A table that is sorted by key. It can be used only during the callback that received it. Every
 * read returns a new copy of the row.
 */
export interface ReadonlyTable<K extends Key, Row> {
  /** The number of rows. */
  readonly size: number;
  get(key: K): Row | undefined;
  has(key: K): boolean;
  /** Returns the keys in `range`, in order. */
  keys(range?: Range<K>): K[];
  /** Returns the rows in `range`, in the order of their keys. */
  values(range?: Range<K>): Row[];
  /** Returns the keys and rows in `range`, in order. */
  entries(range?: Range<K>): [K, Row][];
}

/** A table that a command can change. Changing a row has no effect until you `set` it. */
export interface Table<K extends Key, Row> extends ReadonlyTable<K, Row> {
  /** Stores a copy of `row`. */
  set(key: K, row: Row): void;
  /** Returns whether the row existed. */
  delete(key: K): boolean;
}

const RANGE_FIELDS = ["from", "after", "before", "prefix", "reverse", "limit"];

export class TableView implements Table<Key, unknown> {
  readonly #name: string;
  readonly #scope: Scope;

  constructor(name: string, scope: Scope) {
    this.#name = name;
    this.#scope = scope;
  }

  get size(): number {
    return this.#open().size;
  }

  get(key: Key): unknown {
    const stored = this.#open().get(toKey(this.#name, key));
    return stored === undefined ? undefined : decodeValue(toRowBytes(stored));
  }

  has(key: Key): boolean {
    return this.#open().get(toKey(this.#name, key)) !== undefined;
  }

  set(key: Key, row: unknown): void {
    const bytes = encodeValue(`a row of table ${this.#name}`, row);
    this.#scope.write(this.#name, toKey(this.#name, key), toStoredRow(bytes));
  }

  delete(key: Key): boolean {
    const existed = this.has(key);
    this.#scope.write(this.#name, toKey(this.#name, key), undefined);
    return existed;
  }

  keys(range?: Range<Key>): Key[] {
    return this.#scan(range).map(([key]) => key);
  }

  values(range?: Range<Key>): unknown[] {
    return this.#scan(range).map(([, stored]) => decodeValue(toRowBytes(stored)));
  }

  entries(range?: Range<Key>): [Key, unknown][] {
    return this.#scan(range).map(([key, stored]) => [key, decodeValue(toRowBytes(stored))]);
  }

  #open(): Rows {
    return this.#scope.read(this.#name);
  }

  /** Returns a list, so that a command can change the table while it processes the rows. */
  #scan(range: Range<Key> = {}): [Key, string][] {
    const rows = this.#open();
    const { low, after, high, limit } = resolveRange(this.#name, range);
    const pairs = range.reverse ? rows.entriesReversed(high) : rows.entries(low);
    const found: [Key, string][] = [];
    for (const [key, stored] of pairs) {
      const isOutside =
        (low !== undefined && compareKeys(key, low) < 0) ||
        (high !== undefined && compareKeys(key, high) >= 0);
      if (isOutside || found.length === limit) break;
      if (after === undefined || compareKeys(key, after) !== 0)
        found.push([toKey(this.#name, key), stored]);
    }
    return found;
  }
}

function resolveRange(
  table: string,
  range: Range<Key>,
): Record<"low" | "after" | "high", Position | undefined> & { readonly limit: number } {
  const unknown =
    typeof range === "object"
      ? Object.keys(range).find((name) => !RANGE_FIELDS.includes(name))
      : range;
  if (unknown !== undefined)
    throw new OracleError(
      "TSO_INVALID_ARGUMENT",
      `a range of table ${table} has no option ${unknown}. It is an object with ${RANGE_FIELDS.join(", ")}`,
    );
  const [from, after, before, prefix] = [range.from, range.after, range.before, range.prefix].map(
    (key) => (key === undefined ? undefined : toKey(table, key)),
  );
  if (typeof prefix === "number" || typeof prefix === "bigint")
    throw new OracleError("TSO_INVALID_ARGUMENT", `prefix ${prefix} must be a string or a tuple`);
  const sort = (...bounds: (Position | undefined)[]): Position[] =>
    bounds.filter((bound) => bound !== undefined).sort(compareKeys);
  const through = Number.MAX_SAFE_INTEGER;
  return {
    low: sort(from, after, prefix).at(-1),
    after,
    high: sort(before, prefix === undefined ? undefined : endOfPrefix(prefix))[0],
    limit: integerArgument("limit", range.limit ?? through, { from: 0, through }),
  };
}
