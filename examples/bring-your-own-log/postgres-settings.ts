/** Refuses the settings with which PostgreSQL can lose an acknowledged entry or snapshot. */
import type pg from "pg";

const SETTINGS = `SELECT current_setting('fsync') AS fsync,
  current_setting('synchronous_commit') AS commit,
  pg_is_in_recovery() AS "isStandby",
  (SELECT string_agg(relname, ' and ') FROM pg_class
    WHERE oid IN ('events'::regclass, 'snapshots'::regclass) AND relpersistence <> 'p') AS unlogged`;

/** Backups and logical subscribers also appear in this view, but cannot be promoted. */
const ASYNCHRONOUS_STANDBYS = `SELECT FROM pg_stat_replication
  WHERE current_setting('synchronous_standby_names') = ''
    AND application_name NOT IN ('pg_basebackup', 'pg_receivewal')
    AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE active_pid = pid AND slot_type = 'logical')`;

export async function checkDurability(pool: pg.Pool): Promise<void> {
  const [{ fsync, commit, isStandby, unlogged }] = (await pool.query(SETTINGS)).rows;
  if (isStandby) refuse("the server is a standby, but must be the primary");
  if (fsync !== "on") refuse(`fsync is ${fsync}, but must be on`);
  if (commit !== "on" && commit !== "remote_apply") {
    refuse(`synchronous_commit is ${commit}, but must be on or remote_apply`);
  }
  if (unlogged) refuse(`a crash empties ${unlogged}. Run ALTER TABLE ... SET LOGGED`);
}

export async function checkStandbys(pool: pg.Pool): Promise<void> {
  if ((await pool.query(ASYNCHRONOUS_STANDBYS)).rowCount === 0) return;
  refuse(
    "the server has a standby, but synchronous_standby_names is empty. Set it, or pass neverFailsOver if no standby is ever promoted",
  );
}

function refuse(problem: string): never {
  throw new Error(`PostgreSQL is not safe for numbers: ${problem}`);
}
