/** Finds the changes that are too old for the feed of one machine. */
import { listCursors } from "../../machine/built-ins/cursors.ts";
import { type Cursor, findHead, findOldest, readFeed } from "../../machine/feed.ts";
import type { MachineState } from "../../machine/state.ts";
import { FEED_TABLE } from "../../machine/tables/catalog.ts";
import type { Rows } from "../../machine/tables/rows.ts";
import type { ErasureSchedule } from "./schedule.ts";

export interface Expired {
  /** The last change to drop, if any. */
  readonly through: Cursor | undefined;
  /** Whether more changes may have expired than one step reads. */
  readonly hasMore: boolean;
}

/** The number of changes in one step, during which the event loop is blocked. */
const STEP_CHANGES = 10_000;
/** The number of checks for which an expired change may stay before that is a problem. */
const LATE_CHECKS = 3;

export class FeedExpiry {
  readonly #machine: { readonly state: Readonly<MachineState> };
  readonly #schedule: ErasureSchedule;
  readonly #isHosted: () => boolean;
  /** The end of the feed at the last two checks. */
  #heads = { previous: 0, last: 0 };
  #lateChecks = 0;

  /** @param isHosted whether any member may run the machine, and therefore its consumers */
  constructor(
    machine: { readonly state: Readonly<MachineState> },
    schedule: ErasureSchedule,
    isHosted: () => boolean,
  ) {
    this.#machine = machine;
    this.#schedule = schedule;
    this.#isHosted = isHosted;
  }

  get isOverdue(): boolean {
    return this.#lateChecks > LATE_CHECKS;
  }

  /** The consumer that has not handled the oldest change. */
  get blocker(): string | undefined {
    const oldest = this.#rows && findOldest(this.#rows).position;
    return this.#consumers.find(({ cursor }) => cursor.position === oldest)?.name;
  }

  /** Call this method at intervals of `checkMs`. */
  check(nowMs: number): void {
    const { feedMs, checkMs } = this.#schedule;
    const rows = this.#rows;
    this.#heads = { previous: this.#heads.last, last: rows ? findHead(rows).position : 0 };
    const [oldest] = this.#readAges(nowMs);
    const isLate = oldest !== undefined && oldest.ageMs > feedMs + LATE_CHECKS * checkMs;
    this.#lateChecks = isLate ? this.#lateChecks + 1 : 0;
  }

  /**
   * Returns the expired changes that every consumer has handled. Those since the previous check
   * always stay, so that a wrong clock takes none from an archive or a loop that is current.
   */
  findExpired(nowMs: number): Expired {
    const limit = Math.min(
      this.#heads.previous,
      ...this.#consumers.map(({ cursor }) => cursor.position),
    );
    let through: Cursor | undefined;
    let count = 0;
    for (const { cursor, ageMs } of this.#readAges(nowMs)) {
      if (cursor.position > limit || ageMs < this.#schedule.feedMs) break;
      through = cursor;
      if (++count === STEP_CHANGES) break;
    }
    return { through, hasMore: count === STEP_CHANGES };
  }

  get #consumers(): ReturnType<typeof listCursors> {
    return this.#isHosted() ? listCursors(this.#machine.state.tables) : [];
  }

  get #rows(): Rows | undefined {
    return this.#machine.state.tables.get(FEED_TABLE);
  }

  /** Yields the ages of the commands. One that a fast clock has dated must not keep later ones. */
  *#readAges(nowMs: number): Generator<{ readonly cursor: Cursor; readonly ageMs: number }> {
    const rows = this.#rows;
    if (rows === undefined) return;
    const { feedMs } = this.#schedule;
    for (const { cursor, item } of readFeed(rows, findOldest(rows))) {
      if (item.type === "migration") continue;
      const isMisdated = item.nowMs > nowMs + feedMs / 4;
      yield { cursor, ageMs: isMisdated ? Number.POSITIVE_INFINITY : nowMs - item.nowMs };
    }
  }
}
