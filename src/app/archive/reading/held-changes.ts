/** Grows a feed during a replay as the leader did, so that it keeps what the consumers still need. */
import { applyCatalog } from "../../../machine/apply.ts";
import { listBacklogs, planGrowth } from "../../../machine/backlog.ts";
import { listConsumers } from "../../../machine/built-ins/cursors.ts";
import { type Cursor, type FeedItem, measureItem } from "../../../machine/feed.ts";
import type { MachineState } from "../../../machine/state.ts";
import { formatMib } from "../../process/heap-guard.ts";
import type { Notes } from "./numbers.ts";

interface NamedCursor {
  readonly name: string;
  readonly cursor: Cursor;
}

export class HeldChanges {
  readonly #state: MachineState;
  readonly #limitBytes: number;
  /** The cursors that hold the feed, the oldest first. */
  readonly #held: NamedCursor[];
  readonly #released: string[] = [];

  /**
   * @param recorded the cursors in the range file of a base. Without one, those of the backup apply.
   * They can be arbitrarily old, so they hold only up to `limitBytes`.
   */
  constructor(
    state: MachineState,
    recorded: readonly NamedCursor[] | undefined,
    limitBytes: number,
  ) {
    const stored = listConsumers(state.tables);
    this.#state = state;
    this.#limitBytes = recorded === undefined ? limitBytes : Number.POSITIVE_INFINITY;
    this.#held = (recorded ?? listBacklogs(state.tables))
      .filter(({ name }) => !stored.get(name)?.canRebuild)
      .sort((a, b) => a.cursor.position - b.cursor.position);
  }

  /** Call this method before the item at `position` is applied. */
  makeRoom(item: FeedItem, position: number): void {
    const [oldest] = this.#held;
    if (oldest === undefined || position <= oldest.cursor.position) return;
    const feed = planGrowth(this.#state, {
      addedBytes: measureItem(item),
      heldAfter: oldest.cursor.position,
      limitBytes: this.#limitBytes,
    });
    if (feed === undefined) return;
    if (feed.retentionBytes <= this.#limitBytes) {
      applyCatalog(this.#state, { ...this.#state.catalog, feed });
      return;
    }
    this.#held.shift();
    this.#released.push(oldest.name);
    this.makeRoom(item, position);
  }

  /** Warns of the cursors that the limit has cost. Call it after the cursors have been restored. */
  reportLost(machine: string, { warnings }: Notes): void {
    const valid = listBacklogs(this.#state.tables).map(({ name }) => name);
    for (const name of this.#released.filter((each) => !valid.includes(each))) {
      warnings.add(
        `consumer ${name} of machine ${machine} loses its cursor, because the changes since the backup exceed ${formatMib(this.#limitBytes)}. To keep it, use a later backup, or raise --max-old-space-size`,
      );
    }
  }
}
