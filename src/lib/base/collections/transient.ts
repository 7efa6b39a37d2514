/**
 * Collections for items that stay only briefly, such as requests in flight.
 *
 * V8 rebuilds the table of a `Map` or `Set` after every few deletions, in the generation of the
 * previous table. A long-lived collection therefore fills the old generation with garbage, which
 * only a full collection frees. These classes start a new collection whenever they become empty, so
 * their tables stay young.
 *
 * An iterator may miss items that are added after the collection has become empty.
 */

export class TransientMap<Key, Value> {
  #map = new Map<Key, Value>();

  get size(): number {
    return this.#map.size;
  }

  get(key: Key): Value | undefined {
    return this.#map.get(key);
  }

  set(key: Key, value: Value): void {
    this.#map.set(key, value);
  }

  /** Returns whether the key was present. */
  delete(key: Key): boolean {
    if (!this.#map.delete(key)) return false;
    if (this.#map.size === 0) this.#map = new Map();
    return true;
  }

  clear(): void {
    this.#map.clear();
  }

  keys(): IterableIterator<Key> {
    return this.#map.keys();
  }

  values(): IterableIterator<Value> {
    return this.#map.values();
  }

  [Symbol.iterator](): IterableIterator<[Key, Value]> {
    return this.#map.entries();
  }
}

export class TransientSet<Item> {
  #set = new Set<Item>();

  get size(): number {
    return this.#set.size;
  }

  has(item: Item): boolean {
    return this.#set.has(item);
  }

  add(item: Item): void {
    this.#set.add(item);
  }

  /** Returns whether the item was present. */
  delete(item: Item): boolean {
    if (!this.#set.delete(item)) return false;
    if (this.#set.size === 0) this.#set = new Set();
    return true;
  }

  clear(): void {
    this.#set.clear();
  }

  [Symbol.iterator](): IterableIterator<Item> {
    return this.#set.values();
  }
}
