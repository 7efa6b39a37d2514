/** The rows of a table, as they are kept in memory. */
import sortedBtree from "sorted-btree";
import { compareKeys, type Key, type Position } from "./keys.ts";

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
  entries(lowest?: Position): Iterable<Pair>;
  entriesReversed(highest: Position | undefined, _: undefined, skipHighest: true): Iterable<Pair>;
  /** Takes constant time, because the copies share their nodes until they are changed. */
  clone(): Rows;
}

export type RowsByTable = ReadonlyMap<string, Rows>;

export function createRows(): Rows {
  return new BTree<Position, string>(undefined, compareKeys);
}

export function toStoredRow(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
}

export function toRowBytes(stored: string): Uint8Array {
  return Buffer.from(stored, "latin1");
}

/** Stores a row, or deletes it if `row` is undefined. */
export function writeRow(rows: Rows, key: Key, row: string | undefined): void {
  if (row === undefined) rows.delete(key);
  else rows.set(key, row);
}

export function cloneTables(tables: RowsByTable): Map<string, Rows> {
  return new Map([...tables].map(([name, rows]) => [name, rows.clone()]));
}
