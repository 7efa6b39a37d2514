/** Reads and stores the rows of concurrent callers together, and isolates a row that fails. */
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import { invalid } from "../arguments.ts";
import type { AuditRow, AuditRows } from "./audit.ts";
import {
  checkPendingRow,
  type KeyedRow,
  nameOf,
  notStored,
  type Page,
  type PendingRow,
  parseNumber,
  REPAIR,
  type RowId,
  readNumber,
  readPage,
  requireArray,
  sharedId,
  show,
  type ValidRow,
} from "./rows.ts";
import { Batches, type StatementLimits, StatementQueue } from "./statements.ts";

/**
 * A committed row, with or without a number.
 * @category Extension points
 */
export interface StoredRow<Id extends RowId = RowId> extends PendingRow<Id> {
  /** The stored number, as the driver returns it, or `null` if the row has none yet. */
  readonly number: AuditRow["number"];
}

/** A row and the number that was granted for it. */
export interface NumberedRow<Id extends RowId = RowId> extends KeyedRow<Id> {
  readonly number: bigint;
}

/**
 * The operations through which a `Numbering` reads and updates a table. `postgresTable` implements
 * them for PostgreSQL. They must use the primary, on a connection that is not in a transaction, and
 * omit drafts. Each one except `list` must finish within the client's deadline.
 * @category Extension points
 */
export interface NumberingTable<Id extends RowId = RowId> {
  /**
   * Returns the committed rows that have no number, oldest first, up to `limit`. It must return
   * fewer only if there are no more, and must not filter by age.
   */
  pending(limit: number): readonly PendingRow<Id>[] | PromiseLike<readonly PendingRow<Id>[]>;
  /** Returns the committed rows that have one of these 1 to 250 IDs, in any order. */
  read(ids: readonly Id[]): readonly StoredRow<Id>[] | PromiseLike<readonly StoredRow<Id>[]>;
  /**
   * Writes the number of each of these 1 to 250 rows unless the row has one, and commits. It can be
   * called more than once for a row, also concurrently, with the same number. Every process sorts
   * its rows in the same way, so lock them in the given order to avoid deadlocks.
   *
   * It may return an array with the `id` and `number` of the rows that the database has updated.
   * All other rows are read again. Those that are still pending are then stored one at a time.
   */
  store(rows: readonly NumberedRow<Id>[]): unknown;
  /** Returns the highest number of the rows with this key, or `null` if none has a number. */
  highest(key: string): AuditRow["number"] | PromiseLike<AuditRow["number"]>;
  /** Returns all rows with this key. Without this operation, `audit` needs its second argument. */
  list?(key: string): ReturnType<AuditRows>;
}

/** The rows that a statement returned, by claim. */
type Returned<Row> = ReadonlyMap<string, readonly Row[]>;

type FoundRow<Id extends RowId> =
  | ({ readonly status: "pending" } & ValidRow<Id>)
  | { readonly status: "numbered"; readonly row: KeyedRow<Id>; readonly number: bigint };

/**
 * The limit for each of the two queues of single statements. Together, they use fewer than the ten
 * connections of a typical pool, which the application also needs.
 */
const CONCURRENT_STATEMENTS = 4;

/** The application's table, as numbering uses it: one row at a time, from many callers. */
export class BatchedTable<Id extends RowId> {
  readonly #operations: NumberingTable<Id>;
  readonly #reads: Batches<Id, Returned<StoredRow<Id>>>;
  readonly #stores: Batches<NumberedRow<Id>, Returned<AuditRow>>;
  readonly #singleReads: StatementQueue;
  /** These can wait for locks, so they must not delay the reads. */
  readonly #singleStores: StatementQueue;

  constructor(operations: NumberingTable<Id>, limits: StatementLimits) {
    this.#operations = operations;
    this.#reads = new Batches(limits, "read", (ids) => this.#readRows(ids));
    this.#stores = new Batches(limits, "store", (rows) => this.#storeRows(rows));
    this.#singleReads = new StatementQueue(limits, CONCURRENT_STATEMENTS);
    this.#singleStores = new StatementQueue(limits, CONCURRENT_STATEMENTS);
  }

  async readPending(limit: number): Promise<Page<Id>> {
    const rows = await this.#singleReads.run("pending", () => this.#operations.pending(limit));
    return readPage(rows, limit);
  }

  /**
   * Returns a committed row, from a read that starts after this call.
   * @throws OracleError TSO_INVALID_ARGUMENT if the row is missing or invalid.
   */
  async find(wanted: KeyedRow<Id>): Promise<FoundRow<Id>> {
    const row = await this.#read(wanted);
    if (row === undefined) {
      throw invalid(
        `row ${show(wanted.id)} was not found or is a draft, so no number was taken. Call assign after the commit, with the ID as the database returns it`,
      );
    }
    const number = readNumber(row);
    if (number !== undefined) return { status: "numbered", row, number };
    return { status: "pending", ...checkPendingRow(row) };
  }

  /** Stores a number unless the row has one, and returns the number that the row then has. */
  async store({ row: { id, key }, claim }: ValidRow<Id>, number: bigint): Promise<bigint> {
    const row = { id, key, number };
    const batch = this.#stores.add(claim, row);
    const shared = await this.#findOutcome(row, batch.result);
    if (shared.status === "stored") return shared.number;
    if (batch.items.size === 1) throw shared.error;

    const statement = this.#singleStores.run("store", () => this.#storeRows([row]));
    const single = await this.#findOutcome(row, statement);
    if (single.status === "stored") return single.number;
    throw single.error;
  }

  /** Returns the highest stored number of a series, if it has any. */
  async findHighest(key: string): Promise<bigint | undefined> {
    const result = await this.#singleReads.run("highest", () => this.#operations.highest(key));
    if (result === null) return undefined;
    const highest = parseNumber(result);
    if (highest !== undefined) return highest;
    throw invalid(
      `highest returned ${show(result)} for ${show(key)}, but must return a non-negative integer or null`,
    );
  }

  list(key: string): ReturnType<AuditRows> {
    if (this.#operations.list === undefined) {
      throw invalid("audit needs a function that reads the rows, because the table has no list()");
    }
    return this.#operations.list(key);
  }

  /** Reads the row unless the statement returned it: a failed statement may have taken effect. */
  async #findOutcome(
    row: NumberedRow<Id>,
    statement: Promise<Returned<AuditRow>>,
  ): Promise<StoreOutcome> {
    let returned: AuditRow | undefined;
    let error: Error | undefined;
    try {
      returned = (await statement).get(nameOf(row))?.[0];
    } catch (cause) {
      error = storeFailed(row, cause);
    }
    const stored = returned?.number === undefined ? await this.#read(row) : returned;
    const number = stored === undefined ? undefined : readNumber(stored);
    if (number !== undefined) return { status: "stored", number };
    return { status: "failed", error: error ?? notStored(row.number) };
  }

  async #read(wanted: KeyedRow<Id>): Promise<StoredRow<Id> | undefined> {
    const claim = nameOf(wanted);
    const batch = this.#reads.add(claim, wanted.id);
    const returned = await batch.result.catch((error: unknown) => {
      if (batch.items.size === 1 || error instanceof OracleError) throw error;
      // The database may have rejected another caller's ID, such as a malformed UUID.
      return this.#singleReads.run("read", () => this.#readRows([wanted.id]));
    });
    const [row, other] = returned.get(claim) ?? [];
    if (other !== undefined) throw sharedId("read", other);
    return row;
  }

  async #readRows(ids: readonly Id[]): Promise<Returned<StoredRow<Id>>> {
    const rows = await this.#operations.read(ids);
    requireArray("read", rows);
    return groupByClaim(rows);
  }

  async #storeRows(rows: readonly NumberedRow<Id>[]): Promise<Returned<AuditRow>> {
    const result = await this.#operations.store(rows);
    // A `store` that returns its own argument does not show what the database has stored.
    return groupByClaim<AuditRow>(Array.isArray(result) && result !== rows ? result : []);
  }
}

type StoreOutcome =
  | { readonly status: "stored"; readonly number: bigint }
  | { readonly status: "failed"; readonly error: Error };

function groupByClaim<Row extends AuditRow>(rows: readonly Row[]): Returned<Row> {
  const groups = new Map<string, Row[]>();
  for (const row of rows) {
    const group = groups.get(nameOf(row));
    if (group === undefined) groups.set(nameOf(row), [row]);
    else group.push(row);
  }
  return groups;
}

/** Every driver reports a violated constraint differently, so each failure names the repair. */
function storeFailed({ id, key, number }: NumberedRow, cause: unknown): OracleError {
  if (cause instanceof OracleError) return cause;
  return new OracleError(
    "TSO_STORAGE",
    `number ${number} of ${show(key)} was not stored on row ${show(id)}: ${messageOf(cause)}. It stays reserved for the row, and each sweep tries again. If another row has that number, ${REPAIR}`,
    { cause },
  );
}
