/** Refuses the settings with which PostgreSQL can lose or reorder an entry, or lose a snapshot. */
import { invalidOption } from "../../base/errors.ts";
import { checkRequirements } from "../requirements.ts";
import type { Query } from "./database.ts";
import type { ResolvedOptions } from "./options.ts";

const GUIDE = "docs/guides/postgres-log.md";

/** Backups and logical subscribers also appear in this view, but cannot be promoted. */
const ASYNCHRONOUS_STANDBYS = `SELECT FROM pg_stat_replication
  WHERE current_setting('synchronous_standby_names') = ''
    AND application_name NOT IN ('pg_basebackup', 'pg_receivewal')
    AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE active_pid = pid AND slot_type = 'logical')`;

/** The lowest bits of `tgtype` mean FOR EACH ROW, BEFORE and INSERT. */
const RUNS_BEFORE_INSERT = "tgtype & 7 = 6 AND tgenabled IN ('O', 'A')";

interface Durability {
  readonly fsync: string;
  readonly commit: string;
  readonly isStandby: boolean;
  readonly unlogged: string;
}

/** @throws OracleError TSO_INVALID_OPTION */
export async function checkTables(
  query: Query,
  { table, snapshots }: ResolvedOptions,
): Promise<void> {
  const hasRow = async (sql: string) => (await query(sql)).length > 0;
  for (const name of [table, snapshots]) {
    if (await hasRow(`SELECT WHERE to_regclass('${name}') IS NULL`)) {
      throw invalidOption(
        `the table ${name} does not exist. Check the database and the schema, or create the tables as in ${GUIDE}`,
      );
    }
  }
  if (await hasRow(`SELECT WHERE '${table}'::regclass = '${snapshots}'::regclass`)) {
    throw invalidOption(`table and snapshots are both ${table}, but must be different tables`);
  }
  const triggers = `SELECT FROM pg_trigger WHERE tgrelid = '${table}'::regclass AND ${RUNS_BEFORE_INSERT}`;
  if (await hasRow(triggers)) return;
  throw invalidOption(
    `the table ${table} has no enabled trigger BEFORE INSERT FOR EACH STATEMENT, so its entries can become visible out of order. Create the trigger take_turns as in ${GUIDE}`,
  );
}

/** @throws OracleError TSO_INVALID_OPTION */
export async function checkDurability(
  query: Query,
  { table, snapshots, acceptSettings }: ResolvedOptions,
): Promise<void> {
  const [row] = await query<Durability>(`SELECT current_setting('fsync') AS fsync,
    current_setting('synchronous_commit') AS commit,
    pg_is_in_recovery() AS "isStandby",
    (SELECT coalesce(string_agg(relname, ' and '), '') FROM pg_class
      WHERE oid IN ('${table}'::regclass, '${snapshots}'::regclass) AND relpersistence <> 'p') AS unlogged`);
  const { fsync, commit, isStandby, unlogged } = row ?? {};
  const requirements = [
    { setting: "fsync", value: fsync, isMet: fsync === "on", expected: "on" },
    {
      setting: "synchronous_commit",
      value: commit,
      isMet: commit === "on" || commit === "remote_apply",
      expected: "on or remote_apply",
      isEssential: true, // Every role can set it for itself.
    },
    {
      setting: "the server",
      value: "a standby",
      isMet: !isStandby,
      expected: "the primary",
      isEssential: true,
    },
    {
      setting: "the persistence",
      owner: unlogged,
      value: "unlogged",
      isMet: unlogged === "",
      expected: "logged, or a crash empties the table. Run ALTER TABLE ... SET LOGGED",
      isEssential: true,
    },
  ];
  checkRequirements("PostgreSQL", requirements, acceptSettings);
}

/** @throws OracleError TSO_INVALID_OPTION */
export async function checkStandbys(query: Query, options: ResolvedOptions): Promise<void> {
  if (options.neverFailsOver) return;
  checkRequirements("PostgreSQL", [
    {
      setting: "synchronous_standby_names",
      value: "empty",
      isMet: (await query(ASYNCHRONOUS_STANDBYS)).length === 0,
      expected:
        "set, because the server has a standby. If no standby is ever promoted, pass neverFailsOver",
      isEssential: true,
    },
  ]);
}
