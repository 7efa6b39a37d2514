/** One server's view of the database. Every row that it returns was checked for a rollback. */
import { messageOf, OracleError } from "../../../lib/base/errors.ts";
import type { Logger } from "../../../lib/base/logger.ts";
import { quoteForShell } from "../../../lib/base/shell.ts";
import { CommitHistory } from "../shared/history.ts";
import { type Connections, PostgresError } from "./connections.ts";
import { buildHomeSql, isWithheld } from "./home.ts";
import { createMissing, type Names } from "./schema.ts";
import { type HeadRow, isMissingTable, OnReplica, Statements } from "./statements.ts";

/** A server sends the statements of a transaction without pauses. */
const IDLE_MS = 5_000;

export class StoreDatabase {
  readonly names: Names;
  /** The options that locate this oracle in advised commands. The real URL may hold a password. */
  readonly flags: string;
  readonly history: CommitHistory;
  /** The last error, if no row has been received since. */
  lastFailure: string | undefined;
  readonly #connections: Connections;
  readonly #logger: Logger;
  readonly #withheldParts = new Set<string>();
  #statements: Promise<Statements> | undefined;

  constructor(connections: Connections, names: Names, logger: Logger) {
    this.names = names;
    this.flags = `--postgres-url URL --postgres-schema ${quoteForShell(names.unquotedSchema)}`;
    this.#connections = connections;
    this.#logger = logger;
    this.history = new CommitHistory({
      store: "PostgreSQL",
      flags: this.flags,
      block: (reason) => this.#block(reason),
    });
  }

  statements(): Promise<Statements> {
    this.#statements ??= buildHomeSql(this.#connections, this.names, (part, reason) =>
      this.#warnOfWithheld(part, reason),
    ).then(
      (homeSql) => new Statements(this.#connections, this.names, homeSql),
      (error: unknown) => {
        this.#statements = undefined;
        throw error;
      },
    );
    return this.#statements;
  }

  /**
   * Runs a statement that returns the row.
   * @throws PostgresError, DamagedValue, and the errors of `CommitHistory.reportRollback`.
   */
  async fetch(
    run: (statements: Statements) => Promise<HeadRow | undefined>,
  ): Promise<HeadRow | undefined> {
    const before = this.history.seen;
    try {
      const row = await run(await this.statements());
      if (row?.damage !== undefined) throw row.damage;
      await this.history.check(row?.head, before);
      this.lastFailure = undefined;
      return row;
    } catch (error) {
      this.lastFailure = messageOf(error);
      if (isWithheld(error)) this.#statements = undefined; // the rights may have changed
      if (error instanceof OnReplica) this.failOver();
      if (before !== undefined && isMissingTable(error)) {
        await this.history.reportRollback(`a table in ${this.names.schema} is missing`);
      }
      throw error;
    }
  }

  /** The hosts and the database, without credentials. */
  get description(): string {
    return this.#connections.description;
  }

  failOver(): void {
    this.#connections.failOver();
  }

  /**
   * Treating a schema with only one table as empty would hide the sequences in it.
   * @throws OracleError TSO_STORAGE
   */
  async refuseLoneTable(): Promise<void> {
    const { head, items } = this.names;
    const [lone] = await this.#connections.query<{ missing: string }>(
      `select case when to_regclass($1) is null then $1 else $2 end as missing
       where (to_regclass($1) is null) <> (to_regclass($2) is null)`,
      [head, items],
    );
    if (lone === undefined) return;
    throw new OracleError(
      "TSO_STORAGE",
      `only one of the oracle's two tables exists: check the schema. If it is correct, recreate ${lone.missing} with its statement from \`tsoracle serve postgres --print-schema\`, and then run: tsoracle recover ${this.flags}`,
    );
  }

  /** @throws OracleError TSO_INVALID_OPTION if the role may not create the tables. */
  async createTables(): Promise<void> {
    try {
      await this.#connections.transaction(beginWrite(IDLE_MS), (session) =>
        createMissing(session, this.names),
      );
    } catch (error) {
      if (!(error instanceof PostgresError) || error.code !== "42501") throw error;
      throw new OracleError(
        "TSO_INVALID_OPTION",
        `cannot create the tables in the schema ${this.names.schema}: ${error.message}. Create them with the SQL from \`tsoracle serve postgres --print-schema\``,
        { cause: error },
      );
    }
  }

  #warnOfWithheld(part: string, reason: string): void {
    if (this.#withheldParts.has(part)) return;
    this.#withheldParts.add(part);
    this.#logger.warn(
      { event: "postgres-identity-unknown", part, reason },
      `cannot read the database's ${part}: a new server will not detect a failover or a restore that changes only the ${part}`,
    );
  }

  /** Missing tables are recreated with the mark, or a new server would start from zero. */
  async #block(reason: string): Promise<void> {
    const statements = await this.statements();
    await this.#connections.transaction(beginWrite(IDLE_MS), async (session) => {
      await createMissing(session, this.names);
      await statements.within(session).block(reason);
    });
  }
}

/**
 * Each statement must see what was committed while an earlier one waited for a lock.
 * @param idleMs PostgreSQL releases the locks if this process is silent for so long.
 */
export function beginWrite(idleMs: number): string {
  return `begin isolation level read committed;
    set local idle_in_transaction_session_timeout = ${idleMs}`;
}
