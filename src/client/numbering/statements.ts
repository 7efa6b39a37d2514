/** Runs the application's database calls, with limits on their duration and their concurrency. */
import { OracleError } from "../../lib/base/errors.ts";
import { captureContext } from "../../lib/platform/context.ts";
import type { ClientTimers } from "../../lib/platform/timers.ts";

export interface StatementLimits {
  readonly timers: ClientTimers;
  /** The time limit for each call, which includes its wait for a turn. */
  readonly deadlineMs: number;
}

/** With three parameters for each row, a batch fits within the 999 of older SQLite releases. */
export const BATCH_ROWS = 250;
/** While these batches are in flight, the next one collects rows. */
const CONCURRENT_BATCHES = 2;
const WAITING_MAX = 10_000;

export class StatementQueue {
  readonly #limits: StatementLimits;
  readonly #concurrency: number;
  /**
   * Some database libraries pass the current transaction in an `AsyncLocalStorage`. Statements run
   * in the context of this constructor, so that they never join the transaction of a caller.
   */
  readonly #runInScope = captureContext();
  /** The functions that start the waiting statements, oldest first. */
  readonly #waiting = new Set<() => void>();
  #running = 0;

  constructor(limits: StatementLimits, concurrency: number) {
    this.#limits = limits;
    this.#concurrency = concurrency;
  }

  /** A statement that exceeds the deadline gives up its turn, but cannot be cancelled. */
  async run<T>(operation: Operation, statement: () => T | PromiseLike<T>): Promise<T> {
    if (this.#waiting.size >= WAITING_MAX) {
      throw new OracleError(
        "TSO_OVERLOADED",
        `${WAITING_MAX} statements are waiting for the database, which is the limit; a sweep numbers the row later`,
      );
    }
    const { timers, deadlineMs } = this.#limits;
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    const cancel = timers.afterKeepingAlive(deadlineMs, () => reject(late(operation, deadlineMs)));
    const start = (): void => {
      // A query builder runs when it is awaited, so that must happen in the scope too.
      this.#runInScope(async () => await statement()).then(resolve, reject);
    };
    this.#waiting.add(start);
    this.#startWaiting();
    try {
      return await promise;
    } finally {
      cancel();
      const wasWaiting = this.#waiting.delete(start);
      if (!wasWaiting) this.#running -= 1;
      this.#startWaiting();
    }
  }

  #startWaiting(): void {
    for (const start of this.#waiting) {
      if (this.#running >= this.#concurrency) return;
      this.#waiting.delete(start);
      this.#running += 1;
      start();
    }
  }
}

export interface Batch<Item, Result> {
  /** By claim. */
  readonly items: Map<string, Item>;
  readonly result: Promise<Result>;
}

/** Combines the rows of concurrent callers into one statement. */
export class Batches<Item, Result> {
  readonly #timers: ClientTimers;
  readonly #queue: StatementQueue;
  readonly #operation: Operation;
  readonly #statement: (items: readonly Item[]) => Promise<Result>;
  /** The newest batch, until its statement starts. */
  #open: Batch<Item, Result> | undefined;

  constructor(
    limits: StatementLimits,
    operation: Operation,
    statement: (items: readonly Item[]) => Promise<Result>,
  ) {
    this.#timers = limits.timers;
    this.#queue = new StatementQueue(limits, CONCURRENT_BATCHES);
    this.#operation = operation;
    this.#statement = statement;
  }

  /** Adds a row to a batch whose statement has not started, and returns that batch. */
  add(claim: string, item: Item): Batch<Item, Result> {
    if (this.#open === undefined || this.#open.items.size >= BATCH_ROWS) {
      const items = new Map<string, Item>();
      this.#open = { items, result: this.#run(items) };
    }
    this.#open.items.set(claim, item);
    return this.#open;
  }

  async #run(items: ReadonlyMap<string, Item>): Promise<Result> {
    const close = (): void => {
      if (this.#open?.items === items) this.#open = undefined;
    };
    await new Promise<void>((resolve) => this.#timers.soon(resolve));
    try {
      return await this.#queue.run(this.#operation, () => {
        close();
        // Processes that lock their rows in the same order cannot deadlock.
        const sorted = [...items].sort(([a], [b]) => (a < b ? -1 : 1));
        return this.#statement(sorted.map(([, item]) => item));
      });
    } finally {
      close();
    }
  }
}

type Operation = "pending" | "read" | "store" | "highest";

function late(operation: Operation, deadlineMs: number): OracleError {
  const problem = `${operation} did not finish within ${deadlineMs} ms`;
  if (operation === "store") {
    return new OracleError(
      "TSO_OUTCOME_UNKNOWN",
      `${problem}; a sweep stores the row's number if it is missing`,
    );
  }
  return new OracleError(
    "TSO_DEADLINE",
    `${problem}; check the database, and that assign is not called in a transaction that holds the connection it needs`,
  );
}
