/** A PostgreSQL table as the log. A rolled-back insert leaves a gap in its positions. */
import type pg from "pg";
import type { LogBackend } from "tsoracle";
import { checkDurability, checkStandbys } from "./postgres-settings.ts";

/** `pg` receives a value as one hexadecimal string, which V8 cannot hold for more than 256 MiB. */
const SLICE_BYTES = 16 * 1024 * 1024;

export const SCHEMA = `
  CREATE TABLE events (position bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, bytes bytea NOT NULL);
  CREATE TABLE snapshots (position bigint PRIMARY KEY, bytes bytea NOT NULL);
  -- A slice of an uncompressed value can be read without the bytes before it.
  ALTER TABLE snapshots ALTER bytes SET STORAGE EXTERNAL;
  -- Concurrent inserts could become visible out of order. This makes every writer take turns.
  CREATE FUNCTION take_turns() RETURNS trigger LANGUAGE plpgsql AS
    'BEGIN PERFORM pg_advisory_xact_lock(TG_RELID::bigint); RETURN NULL; END';
  CREATE TRIGGER take_turns BEFORE INSERT ON events FOR EACH STATEMENT EXECUTE FUNCTION take_turns();`;

export interface PostgresLogOptions {
  /** Lets `trim` delete the entries that a snapshot covers, including those of other writers. */
  readonly deletesEntries?: boolean;
  /** Accepts asynchronous standbys. Promoting one can repeat numbers. */
  readonly neverFailsOver?: boolean;
}

/** Checks the server's settings at a start and before every write, because a reload can change them. */
export function createPostgresLog(
  pool: pg.Pool,
  { deletesEntries = false, neverFailsOver = false }: PostgresLogOptions = {},
): LogBackend {
  const query = async (sql: string, ...values: unknown[]) => (await pool.query(sql, values)).rows;
  return {
    async append(bytes) {
      await checkDurability(pool);
      const [row] = await query("INSERT INTO events (bytes) VALUES ($1) RETURNING position", bytes);
      return Number(row.position);
    },
    async *read(from) {
      const sql = "SELECT * FROM events WHERE position >= $1 ORDER BY position LIMIT 256";
      const rows = await query(sql, from);
      yield rows.map(({ position, bytes }) => ({ position: Number(position), bytes }));
    },
    async saveSnapshot(position, bytes) {
      await checkDurability(pool);
      await query("INSERT INTO snapshots VALUES ($1, $2) ON CONFLICT DO NOTHING", position, bytes);
    },
    async loadSnapshot() {
      await checkDurability(pool);
      if (!neverFailsOver) await checkStandbys(pool);
      // One statement reads all slices, so a concurrent trim cannot remove some of them.
      const sql = `SELECT substring(bytes FROM start FOR $1::int) AS slice
        FROM (SELECT bytes FROM snapshots ORDER BY position DESC LIMIT 1) AS newest,
          generate_series(1, length(bytes), $1::int) AS start
        ORDER BY start`;
      const rows = await query(sql, SLICE_BYTES);
      return rows.length === 0 ? undefined : Buffer.concat(rows.map(({ slice }) => slice));
    },
    async trim(before) {
      if (deletesEntries) await query("DELETE FROM events WHERE position < $1", before);
      await query("DELETE FROM snapshots WHERE position < $1", before);
    },
  };
}
