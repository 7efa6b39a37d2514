/** Adapts the callbacks `pending` and `store`, which cannot read a row by its ID, to a `Table`. */
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import { invalid } from "../arguments.ts";
import {
  type KeyedRow,
  nameOf,
  notStored,
  type Page,
  type PendingRow,
  type RowFailure,
  type RowId,
  readPage,
  show,
  type ValidRow,
} from "./rows.ts";
import type { SeriesClient } from "./series.ts";
import { type StatementLimits, StatementQueue } from "./statements.ts";
import { CONCURRENT_STATEMENTS, type FoundRow, PAGE_ROWS, type Table } from "./table.ts";

/**
 * Two callbacks through which a `Numbering` reads and updates rows. They have these limits:
 *
 * - Each `assign` reads all pending rows twice, so a backlog slows it down.
 * - For a row that is not pending, `assign` returns the number of its claim, which is wrong if the
 *   row was numbered manually.
 * - A series is not compared with the numbers that the table already has.
 *
 * @deprecated Pass a `NumberingTable` as `table`.
 */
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

/** The latest time that a `Date` can represent. No server's clock can reach it. */
const END_OF_TIME_MS = 8.64e15;

export class CallbackTable<Id extends RowId> implements Table<Id> {
  readonly sweepWidth = CONCURRENT_STATEMENTS;
  readonly #callbacks: NumberingCallbacks<Id>;
  readonly #client: SeriesClient;
  readonly #statements: StatementQueue;
  #lastRead: Promise<unknown> = Promise.resolve();
  /** The read that has been requested but has not started. */
  #nextRead: Promise<Page<Id>> | undefined;

  constructor(callbacks: NumberingCallbacks<Id>, limits: StatementLimits, client: SeriesClient) {
    this.#callbacks = callbacks;
    this.#client = client;
    this.#statements = new StatementQueue(limits);
  }

  async readPending(limit: number): Promise<Page<Id>> {
    const rows = await this.#statements.run("pending", () => this.#callbacks.pending(limit));
    return readPage(rows, limit);
  }

  async find(row: KeyedRow<Id>): Promise<FoundRow<Id>> {
    const claim = nameOf(row);
    const page = await this.#readAll();
    const pending = page.valid.get(claim);
    if (pending !== undefined) return { status: "pending", ...pending };
    const rejected = page.rejected.find((each) => nameOf(each.row) === claim);
    if (rejected !== undefined) throw rejected.error;
    const number = await this.#findClaim(row.key, claim);
    if (number === undefined) throw notPending(row, page.rejected);
    return { status: "numbered", row, number };
  }

  async store(row: ValidRow<Id>, number: bigint): Promise<bigint> {
    await this.storeUnchecked(row, number);
    // Every row is checked, because a policy or a trigger can discard the updates of only some rows.
    if ((await this.#readAll()).valid.has(row.claim)) throw notStored(number);
    return number;
  }

  async storeUnchecked({ row }: ValidRow<Id>, number: bigint): Promise<void> {
    await this.#statements.run("store", () => this.#callbacks.store(row.id, number));
  }

  list(): never {
    throw invalid("audit needs a function that reads the rows, because numbering has no table");
  }

  /** Returns all pending rows, from a read that starts after this call. Callers share reads. */
  #readAll(): Promise<Page<Id>> {
    if (this.#nextRead !== undefined) return this.#nextRead;
    const read = this.#lastRead.then(async () => {
      this.#nextRead = undefined;
      for (let limit = PAGE_ROWS; ; limit *= 8) {
        const page = await this.readPending(limit);
        if (page.isLast) return page;
      }
    });
    const ignore = (): void => undefined; // The callers receive the page or the error.
    this.#lastRead = read.then(ignore, ignore);
    this.#nextRead = read;
    return read;
  }

  /**
   * Returns the number of an existing claim, and never takes a new one. Servers answer a known
   * claim regardless of `since`, but refuse a new claim whose `since` is in the future.
   */
  async #findClaim(key: string, claim: string): Promise<bigint | undefined> {
    try {
      return (await this.#client.getSeq(key, 1, { claim, since: END_OF_TIME_MS })).start;
    } catch (error) {
      if (error instanceof OracleError && error.code === "TSO_INVALID_ARGUMENT") return undefined;
      throw error;
    }
  }
}

function notPending({ id, key }: KeyedRow, rejected: readonly RowFailure[]): OracleError {
  const nameless = rejected.find(({ row }) => nameOf(row) === "");
  const advice =
    nameless === undefined
      ? "Call assign after the commit, and check that pending returns every row without a number. If the row already has a number, read it from the row"
      : `pending returned a row without a valid id: ${messageOf(nameless.error)}`;
  return invalid(
    `row ${show(id)} is not pending and has no claim on ${show(key)}, so no number was taken. ${advice}`,
  );
}
