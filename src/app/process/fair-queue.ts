import { TransientMap } from "../../lib/base/collections/transient.ts";

/** A queue in which callers take turns, and the items of each caller keep their order. */
export class FairQueue<Caller, Item> {
  /** The items of each caller that has any. The caller whose turn it is comes first. */
  readonly #items = new TransientMap<Caller, Set<Item>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Returns all items of the first caller, then those of the second, and so on. */
  *values(): IterableIterator<Item> {
    for (const items of this.#items.values()) yield* items;
  }

  itemsOf(caller: Caller): readonly Item[] {
    return [...(this.#items.get(caller) ?? [])];
  }

  has(caller: Caller, item: Item): boolean {
    return this.#items.get(caller)?.has(item) ?? false;
  }

  /** Adds an item. A caller without other items joins the end of the queue. */
  add(caller: Caller, item: Item): void {
    this.#items.set(caller, (this.#items.get(caller) ?? new Set<Item>()).add(item));
    this.#size += 1;
  }

  /** Returns whether the item was queued. */
  delete(caller: Caller, item: Item): boolean {
    const items = this.#items.get(caller);
    if (items === undefined || !items.delete(item)) return false;
    if (items.size === 0) this.#items.delete(caller);
    this.#size -= 1;
    return true;
  }

  /** Moves a caller's remaining items behind those of all others. */
  endTurn(caller: Caller): void {
    const items = this.#items.get(caller);
    if (items === undefined) return;
    this.#items.delete(caller);
    this.#items.set(caller, items);
  }

  /** Moves a caller directly in front of `other`, unless it is already ahead. */
  advance(caller: Caller, other: Caller): void {
    const callers = [...this.#items.keys()];
    const behind = callers.slice(callers.indexOf(other));
    if (!behind.includes(caller)) return;
    for (const each of behind) if (each !== caller) this.endTurn(each);
  }

  clear(): void {
    this.#items.clear();
    this.#size = 0;
  }
}
