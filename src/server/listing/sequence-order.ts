/**
 * The keys of all sequences in the order of their UTF-8 bytes, for lists that are read page by
 * page. Sequences are never removed, so once the order is known only new keys are added to it.
 */
import type { OracleView } from "../../oracle/driver.ts";
import { SortedTexts } from "./sorted-texts.ts";

export class SequenceOrder {
  readonly #keys = new SortedTexts();
  #size = 0;
  #updating: Promise<void> | undefined;

  /** How many keys it has. */
  get size(): number {
    return this.#size;
  }

  /**
   * Adds the keys that were created since the last call. `view` must be the one of the earlier
   * calls. `pause` is awaited between short pieces of work.
   */
  async update(view: OracleView, pause: () => Promise<void>): Promise<void> {
    while (this.#updating !== undefined) await this.#updating;
    if (view.sequenceCount === this.#size) return;
    this.#updating = this.#addNew(view, pause).finally(() => {
      this.#updating = undefined;
    });
    await this.#updating;
  }

  /** The `count` smallest keys above `after`, ascending. */
  above(after: string, count: number): readonly string[] {
    return this.#keys.above(after, count);
  }

  async #addNew(view: OracleView, pause: () => Promise<void>): Promise<void> {
    let index = 0;
    for (const [key] of view.sequences()) {
      index += 1;
      if (index % 32 === 0) await pause();
      // a view lists its sequences in the order in which they were created
      if (index <= this.#size) continue;
      this.#keys.add(key);
      this.#size = index;
    }
  }
}
