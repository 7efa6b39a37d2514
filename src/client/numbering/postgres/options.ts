/** The options of `postgresTable`. */
import { invalidOption } from "../../../lib/base/errors.ts";
import { refuseUnknownOptions } from "../../../lib/base/known-options.ts";
import { requireMethods } from "../../../lib/base/options.ts";
import { show } from "../rows.ts";

/** Options of `postgresTable`. Names are quoted, so they are case-sensitive. */
export interface PostgresTableOptions {
  /**
   * A separate `pg.Pool` for the primary, so that `assign` never waits for a connection that its
   * caller holds. Numbering never closes it.
   */
  readonly pool: {
    readonly totalCount: number;
    query<Row extends object>(text: string, values: unknown[]): Promise<{ rows: Row[] }>;
  };
  /** The table, as `NAME` or `SCHEMA.NAME`. */
  readonly name: string;
  /** The names of the columns. */
  readonly columns?:
    | {
        /**
         * A unique ID that is never reused.
         * @defaultValue "id"
         */
        readonly id?: string | undefined;
        /**
         * The key of the row's sequence. Equal keys share a sequence, even in different tables.
         * @defaultValue "key"
         */
        readonly key?: string | undefined;
        /**
         * An integer without a default, which is NULL until the row is numbered.
         * @defaultValue "number"
         */
        readonly number?: string | undefined;
        /**
         * The time at which the row became pending. A `timestamp` without a zone is read as UTC.
         * @defaultValue the column `posted` if that is a timestamp, and otherwise "created_at"
         */
        readonly createdAt?: string | undefined;
        /**
         * A timestamp or a date that is NULL while the row is a draft, which receives no number. If
         * the table has a nullable `posted_at`, either this option or `createdAt` is required.
         * @defaultValue no row is a draft
         */
        readonly posted?: string | undefined;
      }
    | undefined;
}

/** PostgreSQL silently truncates longer names. */
const NAME_BYTES_MAX = 63;

/** @throws OracleError TSO_INVALID_OPTION */
export function checkTableOptions(options: PostgresTableOptions): void {
  refuseUnknownOptions("postgresTable", options, { pool: true, name: true, columns: true });
  const { pool, name, columns = {} } = options ?? {};
  requireMethods("pool", pool, ["query"], "a pg.Pool");
  if (typeof pool.totalCount !== "number") {
    throw invalidOption(
      "pool must be a pg.Pool, because a single connection can be in your transaction, where it sees rows that are later rolled back",
    );
  }
  if (typeof name !== "string" || name.split(".").length > 2) {
    throw invalidOption(`name is ${show(name)}, but must be NAME or SCHEMA.NAME`);
  }
  for (const part of name.split(".")) checkName("name", part);
  refuseUnknownOptions("columns", columns, {
    id: true,
    key: true,
    number: true,
    createdAt: true,
    posted: true,
  });
  for (const [role, column] of Object.entries(columns)) {
    if (column !== undefined) checkName(`columns.${role}`, column);
  }
}

function checkName(option: string, name: unknown): void {
  const bytes = typeof name === "string" && !name.includes("\0") ? Buffer.byteLength(name) : 0;
  if (bytes < 1 || bytes > NAME_BYTES_MAX) {
    throw invalidOption(`${option} has ${show(name)}, but a name has 1 to ${NAME_BYTES_MAX} bytes`);
  }
}
