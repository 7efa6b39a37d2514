/** The SQL that identifies one history of a PostgreSQL server. It must run on a primary. */

export const SERVER_PARTS = {
  cluster: "(pg_control_system()).system_identifier",
  // `pg_control_checkpoint()` still has the old timeline just after a promotion.
  timeline: "left(pg_walfile_name(pg_current_wal_lsn()), 8)",
};

/** The SQLSTATEs of a function that a managed service has restricted, disabled or removed. */
export const WITHHELD: ReadonlySet<string | undefined> = new Set([
  "42501",
  "0A000",
  "42883",
  "55000",
]);
