/** Loads the items, and determines the rows that a commit writes. */

import { soon } from "../../../lib/platform/schedulers.ts";
import { type OracleChange, OracleTables } from "../../../oracle/rules/state.ts";
import { DamagedValue } from "../shared/checksums.ts";
import type { Head } from "../shared/head.ts";
import { ItemKeys } from "../shared/items.ts";
import { buildWrites, type ItemWrite } from "../shared/writes.ts";
import type { StoredItem } from "./statements.ts";

export const KEYS = new ItemKeys("");

/** A leader's heartbeats must continue while it loads a large state. */
const ITEMS_PER_TURN = 10_000;

interface LoadOptions {
  /** Receives each damaged item, which is then skipped. Without it, loading fails. */
  readonly onDamaged?: ((key: Buffer, damage: DamagedValue) => void) | undefined;
  readonly onProgress?: (() => void) | undefined;
}

interface Plan {
  readonly inHead: readonly OracleChange[];
  readonly items: readonly ItemWrite[];
  /** Must be called if the commit takes effect. */
  readonly onCommitted: () => void;
}

/**
 * Remembers the stored answers of each session, so that they can be deleted by their exact keys.
 * Deleting by ranges makes PostgreSQL's planner compile the statement, which takes far longer.
 */
export class Items {
  readonly #serials = new Map<number, Set<number>>();

  /** Returns the state. */
  async load(
    head: Head | undefined,
    pages: AsyncIterable<readonly StoredItem[]>,
    { onDamaged, onProgress }: LoadOptions = {},
  ): Promise<OracleTables> {
    const found: { readonly made: number; readonly change: OracleChange }[] = [];
    for await (const page of pages) {
      for (const item of page) {
        try {
          found.push({ made: Number(item.made), change: KEYS.itemIn(item) });
        } catch (error) {
          if (!(error instanceof DamagedValue) || onDamaged === undefined) throw error;
          onDamaged(item.key, error);
        }
      }
      onProgress?.();
    }
    const tables = new OracleTables();
    for (const change of head?.changes ?? []) tables.change(change);
    // Creation order matters: claims expire in that order.
    for (const [at, { change }] of found.sort((a, b) => a.made - b.made).entries()) {
      tables.change(change);
      this.#note(change);
      if ((at + 1) % ITEMS_PER_TURN !== 0) continue;
      onProgress?.();
      await new Promise<void>(soon);
    }
    return tables;
  }

  plan(changes: readonly OracleChange[], head: Head): Plan {
    const { inHead, items, dropped } = buildWrites(KEYS, changes, head.changes);
    const deleted = [...dropped].flatMap(([id, through]) =>
      [...(this.#serials.get(id) ?? [])]
        .filter((serial) => serial <= through)
        .map((serial) => ({ key: KEYS.answer(id, serial), value: undefined })),
    );
    const onCommitted = (): void => {
      for (const change of changes) this.#note(change);
      for (const [id, through] of dropped) {
        const serials = this.#serials.get(id) ?? new Set();
        for (const serial of serials) if (serial <= through) serials.delete(serial);
        if (serials.size === 0) this.#serials.delete(id);
      }
    };
    return { inHead, items: [...items, ...deleted], onCommitted };
  }

  #note(change: OracleChange): void {
    if (change.type !== "session-answer") return;
    const serials = this.#serials.get(change.id) ?? new Set();
    this.#serials.set(change.id, serials.add(change.serial));
  }
}
