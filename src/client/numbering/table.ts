/** The application's table, as seen through its two callbacks. */

import { OracleError } from "../../base/errors.ts";
import { captureContext } from "../../context.ts";
import type { ClientTimers } from "../../timers.ts";
import { type Page, type PendingRow, type RowId, readPage, show } from "./rows.ts";

/** The callbacks through which a `Numbering` reads and updates rows. */
export interface NumberingCallbacks<Id extends RowId = RowId> {
  /**
   * Returns the committed rows that have no number, oldest first, up to `limit`. It must return
   * fewer only if there are no more. Read from the primary, on a connection that is not in a
   * transaction, and do not filter by age.
   */
  readonly pending: (
    limit: number,
  ) => readonly PendingRow<Id>[] | PromiseLike<readonly PendingRow<Id>[]>;
  /**
   * Writes the number to the row unless it has one, and commits. It can be called more than once
   * for a row, also concurrently, with the same number. Its result is awaited and ignored.
   */
  readonly store: (id: Id, number: bigint) => unknown;
}

/** The `limit` of the first call of `pending`. */
export const PAGE_ROWS = 1_000;

export class Table<Id extends RowId> {
  readonly #callbacks: NumberingCallbacks<Id>;
  readonly #timers: ClientTimers;
  readonly #deadlineMs: number;
  /**
   * Some database libraries pass the current transaction in an `AsyncLocalStorage`. The callbacks
   * run in the context of this constructor, so that they never join the transaction of a caller.
   */
  readonly #runInScope = captureContext();
  #lastRead: Promise<unknown> = Promise.resolve();
  /** The read that has been requested but has not started. */
  #nextRead: Promise<Page<Id>> | undefined;

  constructor(callbacks: NumberingCallbacks<Id>, timers: ClientTimers, deadlineMs: number) {
    this.#callbacks = callbacks;
    this.#timers = timers;
    this.#deadlineMs = deadlineMs;
  }

  async read(limit: number): Promise<Page<Id>> {
    const rows = await this.#call(
      () => this.#callbacks.pending(limit),
      (late) =>
        new OracleError(
          "TSO_DEADLINE",
          `pending ${late}; check the database, and that assign is not called in a transaction that holds the connection it needs`,
        ),
    );
    return readPage(rows, limit);
  }

  /** Returns all pending rows, from a read that starts after this call. Callers share reads. */
  readAll(): Promise<Page<Id>> {
    if (this.#nextRead !== undefined) return this.#nextRead;
    const read = this.#lastRead.then(async () => {
      this.#nextRead = undefined;
      for (let limit = PAGE_ROWS; ; limit *= 8) {
        const page = await this.read(limit);
        if (page.isLast) return page;
      }
    });
    const ignore = (): void => undefined; // The callers receive the page or the error.
    this.#lastRead = read.then(ignore, ignore);
    this.#nextRead = read;
    return read;
  }

  async store(id: Id, number: bigint): Promise<void> {
    await this.#call(
      () => this.#callbacks.store(id, number),
      (late) =>
        new OracleError(
          "TSO_OUTCOME_UNKNOWN",
          `store ${late} for row ${show(id)}; a sweep stores number ${number} if it is missing`,
        ),
    );
  }

  async #call<T>(callback: () => T | PromiseLike<T>, fail: (late: string) => Error): Promise<T> {
    let cancel = (): void => undefined;
    const deadline = new Promise<never>((_, reject) => {
      cancel = this.#timers.afterKeepingAlive(this.#deadlineMs, () =>
        reject(fail(`did not finish within ${this.#deadlineMs} ms`)),
      );
    });
    try {
      // A query builder runs when it is awaited, so that must happen in the scope too.
      const result = this.#runInScope(async () => await callback());
      return await Promise.race([result, deadline]);
    } finally {
      cancel();
    }
  }
}
