import sortedBtree from "sorted-btree";

// Node imports this CommonJS package as its `exports` object, and some bundlers as the class.
const BTree = "default" in sortedBtree ? sortedBtree.default : sortedBtree;

/**
 * The methods of `sorted-btree` that are in use. The package's own types are not used, because they
 * depend on the module system.
 */
export interface Tree<K, V> {
  readonly size: number;
  get(key: K): V | undefined;
  getPairOrNextLower(key: K): [K, V] | undefined;
  set(key: K, value: V): unknown;
  delete(key: K): unknown;
  entries(lowest?: K): Iterable<[K, V]>;
  entriesReversed(highest: K | undefined, _: undefined, skipHighest: true): Iterable<[K, V]>;
  minKey(): K | undefined;
  maxKey(): K | undefined;
  clone(): Tree<K, V>;
}

export function createTree<K, V>(compare: (a: K, b: K) => number, nodeSize = 32): Tree<K, V> {
  return new BTree<K, V>(undefined, compare, nodeSize);
}
