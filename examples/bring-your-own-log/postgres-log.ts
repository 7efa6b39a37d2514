/** A PostgreSQL table as the log. A rolled-back insert leaves a gap in its positions. */
import type pg from "pg";
import type { LogBackend } from "tsoracle";

export const SCHEMA = `
  CREATE TABLE events (position bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, bytes bytea NOT NULL);
  CREATE TABLE snapshots (position bigint PRIMARY KEY, bytes bytea NOT NULL);
  -- Concurrent inserts could become visible out of order. This makes every writer take turns.
  CREATE FUNCTION take_turns() RETURNS trigger LANGUAGE plpgsql AS
    'BEGIN PERFORM pg_advisory_xact_lock(TG_RELID::bigint); RETURN NULL; END';
  CREATE TRIGGER take_turns BEFORE INSERT ON events FOR EACH STATEMENT EXECUTE FUNCTION take_turns();`;

/** @param pool connects to the primary, with `synchronous_commit` on */
export function createPostgresLog(pool: pg.Pool): LogBackend {
  const query = async (sql: string, ...values: unknown[]) => (await pool.query(sql, values)).rows;
  return {
    async append(bytes) {
      const [row] = await query("INSERT INTO events (bytes) VALUES ($1) RETURNING position", bytes);
      return Number(row.position);
    },
    async *read(from) {
      const sql = "SELECT * FROM events WHERE position >= $1 ORDER BY position LIMIT 256";
      const rows = await query(sql, from);
      yield rows.map(({ position, bytes }) => ({ position: Number(position), bytes }));
    },
    saveSnapshot: (position, bytes) =>
      query("INSERT INTO snapshots VALUES ($1, $2) ON CONFLICT DO NOTHING", position, bytes),
    async loadSnapshot() {
      const [row] = await query("SELECT bytes FROM snapshots ORDER BY position DESC LIMIT 1");
      return row?.bytes;
    },
    async trim(before) {
      await query("DELETE FROM events WHERE position < $1", before);
      await query("DELETE FROM snapshots WHERE position < $1", before);
    },
  };
}
