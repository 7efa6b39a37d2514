/** The room in the feed during one round. The leader alone checks its limit. */
import { FAILURE_WORDS } from "../lib/base/protocol-wording.ts";
import { isChange } from "./apply.ts";
import { type Backlog, findHeld, planGrowth } from "./backlog.ts";
import { listConsumers } from "./built-ins/cursors.ts";
import { FEATURE_MARK } from "./features.ts";
import { findHead, measureItem, parseCursor } from "./feed.ts";
import type { CallEffects } from "./round.ts";
import type { Failure } from "./sessions/call-sessions.ts";
import type { MachineState } from "./state.ts";
import { type Catalog, FEED_TABLE } from "./tables/catalog.ts";
import type { RowsByTable } from "./tables/rows.ts";

export interface FeedLimit {
  /** Returns the size of a held backlog at which commands are refused. */
  readonly findBytes: () => number;
  /** Returns the advice for a lagging consumer, in case no node runs it. */
  readonly adviseIfNotRun: (consumer: string) => string;
}

export interface FeedDraftParts {
  readonly name: string;
  readonly state: Readonly<MachineState>;
  readonly feedLimit?: FeedLimit | undefined;
}

/**
 * The feature that exempts a handler's call from the limit. No machine can declare it, so a node
 * accepts it from no caller.
 */
export const HANDLER_FEATURE = `${FEATURE_MARK}#handler`;

export class FeedDraft {
  readonly #parts: FeedDraftParts;
  readonly #unapplied: readonly CallEffects[];
  /** The number of those calls that `#addedBytes` covers. */
  #counted = 0;
  #addedBytes = 0;
  /** The largest held backlog before the round, once a command has needed it. */
  #start: { readonly held: Backlog | undefined } | undefined;
  #limitBytes: number | undefined;

  /** @param unapplied the calls that the state lacks, to which the fork keeps adding */
  constructor(parts: FeedDraftParts, unapplied: readonly CallEffects[]) {
    this.#parts = parts;
    this.#unapplied = unapplied;
  }

  /** Returns the result of a command while a backlog is at the limit. */
  findRefusal(tables: RowsByTable): Failure | undefined {
    const { name, state, feedLimit } = this.#parts;
    if (feedLimit === undefined) return undefined;
    this.#start ??= { held: findHeld(state.tables, tables) };
    const { held } = this.#start;
    if (held === undefined) return undefined;
    const bytes = held.bytes + this.#measureAdded();
    const limit = this.#findLimit();
    if (bytes < limit) return undefined;
    const detail = `machine ${name} ${FAILURE_WORDS.feedFull} ${held.name} has ${bytes} bytes of changes to handle, and the limit is ${limit}. Retry once it has advanced, and check its handler. ${feedLimit.adviseIfNotRun(held.name)}`;
    return { type: "failed", code: "TSO_OVERLOADED", detail };
  }

  /**
   * Returns the feed of the round's catalog, if its retention must grow.
   * @param tables those after the round, which is applied entirely or not at all
   */
  finish(tables: RowsByTable): Catalog["feed"] {
    const { state } = this.#parts;
    const heldAfter = findHeld(state.tables, tables)?.cursor.position ?? this.#findAhead(tables);
    if (heldAfter === undefined || this.#measureAdded() === 0) return undefined;
    const limitBytes = this.#findLimit();
    return planGrowth(state, { addedBytes: this.#addedBytes, heldAfter, limitBytes });
  }

  /**
   * Returns the end of the feed if a cursor is among the unapplied changes. A follower can apply a
   * round, and handle its changes, before the leader has applied it.
   */
  #findAhead(tables: RowsByTable): number | undefined {
    const feed = this.#parts.state.tables.get(FEED_TABLE);
    if (feed === undefined) return undefined;
    const head = findHead(feed).position;
    const isAhead = [...listConsumers(tables).values()].some(({ cursor, canRebuild }) => {
      const distance = canRebuild ? 0 : (parseCursor(cursor)?.position ?? 0) - head;
      return distance > 0 && distance <= this.#unapplied.length;
    });
    return isAhead ? head : undefined;
  }

  #findLimit(): number {
    this.#limitBytes ??= this.#parts.feedLimit?.findBytes() ?? Number.POSITIVE_INFINITY;
    return this.#limitBytes;
  }

  #measureAdded(): number {
    for (const call of this.#unapplied.slice(this.#counted)) {
      if (call.result.type !== "returned" || !isChange(call)) continue;
      this.#addedBytes += measureItem({ type: "command", ...call });
    }
    this.#counted = this.#unapplied.length;
    return this.#addedBytes;
  }
}
