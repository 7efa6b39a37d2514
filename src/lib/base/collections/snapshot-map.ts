import { DividedMap } from "./divided-map.ts";
import { type Entry, type FrozenEntries, FrozenViews } from "./frozen-views.ts";

/** Consecutive entries, in insertion order. */
interface Page<K, V> {
  /** `GONE` marks a deleted key. */
  readonly keys: (K | typeof GONE)[];
  /** A deleted key has the value `undefined`, so that the page does not retain its old value. */
  readonly values: (V | undefined)[];
  /** The number of entries that have not been deleted. */
  count: number;
}

const GONE = Symbol("deleted");
/** Pages are small, because a page is retained until all of its entries are deleted. */
const PAGE_ENTRIES = 128;

/**
 * A map with point-in-time views, designed for `StateMachine.capture()`. A view shows the entries
 * at the time of `freeze`, while the map continues to change. Freezing takes constant time, and so
 * does every change if the keys are strings or numbers. While a view is open, a change also saves
 * the old value for that view.
 *
 * The map and its views iterate in insertion order, like a `Map`: setting an existing key keeps its
 * position, and a key that is deleted and set again moves to the end. A map that is filled from a
 * view therefore has the same order as the original, and a state machine may depend on that order.
 * @category Extension points
 */
export class SnapshotMap<K, V> {
  /** The insertion index of each key. */
  readonly #orders = new DividedMap<K, number>();
  /** The pages by page number, in ascending order. */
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
    // The newest page is retained until it has been filled.
    if (page.count === 0 && page.keys.length === PAGE_ENTRIES) {
      this.#pages.delete(Math.floor(order / PAGE_ENTRIES));
    }
    return true;
  }

  clear(): void {
    if (this.#views.areOpen) for (const entry of entriesOf(this.#pages)) this.#views.keep(entry);
    this.#orders.clear();
    // an iterator may be inside a page
    for (const { keys } of this.#pages.values()) keys.length = 0;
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
   * Returns a view of the current entries in insertion order. A view can be iterated only once, and
   * several views can be open at the same time. Its memory is freed when it is read to the end or
   * `release` is called. Reading a released view throws `TSO_CLOSED`.
   */
  freeze(): FrozenEntries<K, V> {
    return this.#views.open(entriesOf(this.#pages), this.#added);
  }

  #pageOf(order: number): Page<K, V> | undefined {
    return this.#pages.get(Math.floor(order / PAGE_ENTRIES));
  }

  #newPage(order: number): Page<K, V> {
    // If the page starts partway, `clear` has removed the earlier entries.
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

/** Yields the entries in insertion order, including any that are added during the iteration. */
function* entriesOf<K, V>(
  pages: Iterable<readonly [number, Page<K, V>]>,
): IterableIterator<Entry<[K, V]>> {
  for (const [number, { keys, values }] of pages) {
    for (let at = 0; at < keys.length; at++) {
      const key = keys[at] as K | typeof GONE;
      if (key === GONE) continue;
      yield { item: [key, values[at] as V], order: number * PAGE_ENTRIES + at };
    }
  }
}
