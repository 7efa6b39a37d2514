/**
 * Point-in-time views of a collection that continues to change. Before an entry changes, the
 * collection saves its old value for the views that have not read it yet.
 */

import { OracleError } from "../errors.ts";
import { invariant } from "../invariant.ts";
import { DividedMap } from "./divided-map.ts";
import { MinHeap } from "./min-heap.ts";

export interface Entry<T> {
  readonly item: T;
  /** The insertion index: the number of entries that were added before this one. */
  readonly order: number;
}

/** A point-in-time view of a collection, in insertion order. It can be iterated only once. */
export interface Frozen<T> extends Iterable<T> {
  /**
   * Frees the view's memory. Any later read throws `TSO_CLOSED`, even in a loop that has already
   * started, so that a partial result is never mistaken for a complete one.
   */
  release(): void;
}

/** The entries at the time of `freeze`. */
export interface FrozenEntries<K, V> extends Frozen<[K, V]> {}

export class FrozenViews<T> {
  /** The views that have been neither fully read nor released. */
  #open: readonly FrozenView<T>[] = [];

  /**
   * @param entries The live entries in insertion order, including any that are added later.
   * @param added The number of entries added so far.
   */
  open(entries: IterableIterator<Entry<T>>, added: number): Frozen<T> {
    const view: FrozenView<T> = new FrozenView(entries, added, () => {
      this.#open = this.#open.filter((each) => each !== view);
    });
    this.#open = [...this.#open, view];
    return view;
  }

  get areOpen(): boolean {
    return this.#open.length > 0;
  }

  /** Whether a change of this entry must be preceded by `keep`. */
  need(order: number): boolean {
    return this.#open.some((view) => view.needs(order));
  }

  keep(entry: Entry<T>): void {
    for (const view of this.#open) view.keep(entry);
  }
}

class FrozenView<T> implements Frozen<T> {
  /** Entries with this order or a higher one were added after the view was opened. */
  readonly #end: number;
  readonly #onEnd: () => void;
  #rest: IterableIterator<Entry<T>> | undefined;
  /** The order of the last entry that was read. */
  #read = -1;
  /** The old values of entries that were changed or deleted before they were read, by order. */
  readonly #kept = new DividedMap<number, Entry<T>>();
  /** The keys of `#kept`. Deleted entries are found only here, and must be merged back in order. */
  readonly #keptOrders = new MinHeap();
  #begun = false;

  constructor(entries: IterableIterator<Entry<T>>, end: number, onEnd: () => void) {
    this.#end = end;
    this.#onEnd = onEnd;
    this.#rest = entries;
  }

  needs(order: number): boolean {
    return order > this.#read && order < this.#end && !this.#kept.has(order);
  }

  keep(entry: Entry<T>): void {
    if (!this.needs(entry.order)) return;
    this.#kept.add(entry.order, entry);
    this.#keptOrders.add(entry.order);
  }

  *[Symbol.iterator](): Iterator<T> {
    invariant(!this.#begun, "a frozen map is read once");
    this.#begun = true;
    try {
      let live = this.#nextLive();
      for (;;) {
        const next = this.#takeKept(live?.order ?? this.#end) ?? live;
        if (next === undefined) return;
        this.#read = next.order;
        yield next.item;
        if (this.#rest === undefined) throw released();
        if (next.order === live?.order) live = this.#nextLive();
      }
    } finally {
      this.release();
    }
  }

  release(): void {
    this.#rest = undefined;
    this.#kept.clear();
    this.#keptOrders.clear();
    this.#onEnd();
  }

  /** Returns the next entry that is still in the collection, unless it is newer than the view. */
  #nextLive(): Entry<T> | undefined {
    if (this.#rest === undefined) throw released();
    const next = this.#rest.next();
    return next.done === true || next.value.order >= this.#end ? undefined : next.value;
  }

  /** Removes and returns the first of the saved entries, unless its order is above `through`. */
  #takeKept(through: number): Entry<T> | undefined {
    const order = this.#keptOrders.least;
    if (order === undefined || order > through) return undefined;
    const entry = this.#kept.get(order);
    this.#kept.delete(order);
    this.#keptOrders.removeLeast();
    return entry;
  }
}

function released(): OracleError {
  return new OracleError("TSO_CLOSED", "a frozen view was released before it was read to the end");
}
