import { DividedMap } from "./divided-map.ts";
import { type Entry, type FrozenEntries, FrozenViews } from "./frozen-views.ts";

/** Neighbours in the order in which keys were added. */
interface Page<K, V> {
  /** `GONE` where the key was deleted. */
  readonly keys: (K | typeof GONE)[];
  /** `undefined` where the key was deleted, so that no page keeps the memory of old values. */
  readonly values: (V | undefined)[];
  /** How many are not deleted. */
  count: number;
}

const GONE = Symbol("deleted");
/** A page is kept until all of its entries are deleted, so it is small. */
const PAGE_ENTRIES = 128;

/**
 * A map with frozen views: a view shows the entries at the time of `freeze`, while the map keeps
 * changing. Freezing takes the same short time for a map of any size, and so does every change,
 * where keys are texts or numbers. While a view is being read, a change also saves the old value
 * for the view. Made for `StateMachine.capture()`.
 *
 * The map and its views iterate in insertion order, like a `Map`: setting an existing key keeps its
 * position, and a key that is deleted and set again comes last. A map that is filled from a view
 * therefore has the order of the original, and a state machine may depend on that order.
 */
export class SnapshotMap<K, V> {
  /** The order of each key. */
  readonly #orders = new DividedMap<K, number>();
  /** By number, ascending. */
  readonly #pages = new Map<number, Page<K, V>>();
  #added = 0;
  readonly #views = new FrozenViews<[K, V]>();

  get size(): number {
    return this.#orders.size;
  }

  has(key: K): boolean {
    return this.#orders.get(key) !== undefined;
  }

  get(key: K): V | undefined {
    const order = this.#orders.get(key);
    return order === undefined ? undefined : this.#pageOf(order)?.values[order % PAGE_ENTRIES];
  }

  set(key: K, value: V): this {
    const known = this.#orders.get(key);
    if (known !== undefined) {
      this.#keep(key, known);
      const page = this.#pageOf(known);
      if (page !== undefined) page.values[known % PAGE_ENTRIES] = value;
      return this;
    }
    const order = this.#added++;
    this.#orders.add(key, order);
    const page = this.#pageOf(order) ?? this.#newPage(order);
    page.keys.push(key);
    page.values[order % PAGE_ENTRIES] = value;
    page.count += 1;
    return this;
  }

  delete(key: K): boolean {
    const order = this.#orders.get(key);
    if (order === undefined) return false;
    this.#keep(key, order);
    this.#orders.delete(key);
    const page = this.#pageOf(order);
    if (page === undefined) return true;
    page.keys[order % PAGE_ENTRIES] = GONE;
    page.values[order % PAGE_ENTRIES] = undefined;
    page.count -= 1;
    // the newest page goes on being filled
    if (page.count === 0 && page.keys.length === PAGE_ENTRIES)
      this.#pages.delete(Math.floor(order / PAGE_ENTRIES));
    return true;
  }

  clear(): void {
    if (this.#views.areOpen) for (const entry of entriesOf(this.#pages)) this.#views.keep(entry);
    this.#orders.clear();
    for (const { keys } of this.#pages.values()) keys.length = 0; // an iterator may be inside one
    this.#pages.clear();
  }

  *keys(): IterableIterator<K> {
    for (const [key] of this.entries()) yield key;
  }

  *values(): IterableIterator<V> {
    for (const [, value] of this.entries()) yield value;
  }

  *entries(): IterableIterator<[K, V]> {
    for (const { item } of entriesOf(this.#pages)) yield item;
  }

  [Symbol.iterator](): IterableIterator<[K, V]> {
    return this.entries();
  }

  /**
   * Returns a view of the current entries, in insertion order, which can be read once. Several can
   * be open. `release` frees the memory of a view; reading it to the end does the same. Reading a
   * released view throws `TSO_CLOSED`.
   */
  freeze(): FrozenEntries<K, V> {
    return this.#views.open(entriesOf(this.#pages), this.#added);
  }

  #pageOf(order: number): Page<K, V> | undefined {
    return this.#pages.get(Math.floor(order / PAGE_ENTRIES));
  }

  #newPage(order: number): Page<K, V> {
    // a `clear` has removed the entries before this one
    const keys = new Array<typeof GONE>(order % PAGE_ENTRIES).fill(GONE);
    const page = { keys, values: [], count: 0 };
    this.#pages.set(Math.floor(order / PAGE_ENTRIES), page);
    return page;
  }

  /** Saves the entry for the open views before it changes. */
  #keep(key: K, order: number): void {
    if (!this.#views.need(order)) return;
    const value = this.#pageOf(order)?.values[order % PAGE_ENTRIES] as V;
    this.#views.keep({ item: [key, value], order });
  }
}

/** In order. Those that are added meanwhile come last. */
function* entriesOf<K, V>(
  pages: Iterable<readonly [number, Page<K, V>]>,
): IterableIterator<Entry<[K, V]>> {
  for (const [number, { keys, values }] of pages)
    for (let at = 0; at < keys.length; at++) {
      const key = keys[at] as K | typeof GONE;
      if (key === GONE) continue;
      yield { item: [key, values[at] as V], order: number * PAGE_ENTRIES + at };
    }
}
