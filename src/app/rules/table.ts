/** Sorted tables, as commands and readers see them. */
import { crc32 } from "node:zlib";
import sortedBtree from "sorted-btree";
import { OracleError } from "../../base/errors.ts";
import { integerArgument } from "../../base/options.ts";
import { compareKeys, endOfPrefix, type Key, type KeyPart, type Position, toKey } from "./keys.ts";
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

// Node imports this CommonJS package as its `exports` object, and some bundlers as the class.
const BTree = "default" in sortedBtree ? sortedBtree.default : sortedBtree;

type Pair = [key: Position, row: string];

/**
 * A B-tree of encoded rows. They are Latin-1 strings, which are immutable and much smaller than
 * typed arrays. The package's own types are not used, because they depend on the module system.
 */
export interface Rows {
  readonly size: number;
  get(key: Position): string | undefined;
  has(key: Position): boolean;
  set(key: Position, row: string): unknown;
  delete(key: Position): unknown;
  getPairOrNextLower(key: Position): Pair | undefined;
  entries(lowest?: Position): Iterable<Pair>;
  entriesReversed(highest: Position | undefined, _: undefined, skipHighest: true): Iterable<Pair>;
  /** Takes constant time, because the copies share their nodes until they are changed. */
  clone(): Rows;
}

export function createRows(): Rows {
  return new BTree<Position, string>(undefined, compareKeys);
}

export function toStoredRow(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
}

export function toRowBytes(stored: string): Uint8Array {
  return Buffer.from(stored, "latin1");
}

/** The lifetime of the tables that one callback receives, and the record of its writes. */
export class Scope {
  /** The running hash, including the writes so far. It is undefined if the scope is read-only. */
  hash: number | undefined;
  #isOpen = true;
  readonly #undo: (readonly [Rows, Key, Pair | undefined])[] = [];

  constructor(hash?: number) {
    this.hash = hash;
  }

  /** @throws OracleError TSO_INVALID_ARGUMENT after `close` */
  checkOpen(what: string): void {
    if (this.#isOpen) return;
    throw new OracleError(
      "TSO_INVALID_ARGUMENT",
      `${what} was used after its callback had returned. Commands and reads must be synchronous`,
    );
  }

  /** Stores a row, or deletes it if `row` is undefined. */
  write(table: string, rows: Rows, key: Key, row: Uint8Array | undefined): void {
    if (this.hash === undefined)
      throw new OracleError("TSO_INVALID_ARGUMENT", `table ${table} is read-only here`);
    this.record([table, key, row === undefined], row);
    // The stored key is restored too, because it may be 1 where `key` is 1n.
    const found = rows.getPairOrNextLower(key);
    this.#undo.push([rows, key, found && compareKeys(found[0], key) === 0 ? found : undefined]);
    if (row === undefined) rows.delete(key);
    else rows.set(key, toStoredRow(row));
  }

  /** Adds an effect to the hash. */
  record(effect: unknown, bytes?: Uint8Array): void {
    this.hash = crc32(encodeValue("an effect", effect), this.hash);
    if (bytes !== undefined) this.hash = crc32(bytes, this.hash);
  }

  rollBack(): void {
    for (const [rows, key, before] of this.#undo.reverse()) {
      if (before === undefined) rows.delete(key);
      else rows.set(...before);
    }
  }

  close(): void {
    this.#isOpen = false;
  }
}

const RANGE_FIELDS = ["from", "after", "before", "prefix", "reverse", "limit"];

export class TableView implements Table<Key, unknown> {
  readonly #name: string;
  readonly #rows: Rows;
  readonly #scope: Scope;

  constructor(name: string, rows: Rows, scope: Scope) {
    this.#name = name;
    this.#rows = rows;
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
    return this.#open().has(toKey(this.#name, key));
  }

  set(key: Key, row: unknown): void {
    const bytes = encodeValue(`a row of table ${this.#name}`, row);
    this.#scope.write(this.#name, this.#open(), toKey(this.#name, key), bytes);
  }

  delete(key: Key): boolean {
    const existed = this.has(key);
    this.#scope.write(this.#name, this.#open(), toKey(this.#name, key), undefined);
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
    this.#scope.checkOpen(`table ${this.#name}`);
    return this.#rows;
  }

  /** Returns a list, so that a command can change the table while it processes the rows. */
  #scan(range: Range<Key> = {}): [Key, string][] {
    const rows = this.#open();
    const { low, after, high, limit } = resolveRange(this.#name, range);
    const pairs = range.reverse ? rows.entriesReversed(high, undefined, true) : rows.entries(low);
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
