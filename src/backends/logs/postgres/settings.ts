/** Refuses the settings with which PostgreSQL can lose or reorder an entry, or lose a snapshot. */
import { invalidOption } from "../../../lib/base/errors.ts";
import { checkRequirements, type Requirement } from "../requirements.ts";
import type { Query } from "./database.ts";
import type { ResolvedOptions } from "./options.ts";

const GUIDE = "docs/guides/postgres-log.md";

/**
 * Backups and logical consumers also appear in this view, but cannot be promoted. Only a logical
 * consumer connects to a database. Its slot would not identify it during its first copy.
 */
const ASYNCHRONOUS_STANDBYS = `SELECT FROM pg_stat_replication AS sender
  WHERE current_setting('synchronous_standby_names') = ''
    AND application_name NOT IN ('pg_basebackup', 'pg_receivewal', 'barman_streaming_backup', 'barman_receive_wal')
    AND NOT EXISTS (SELECT FROM pg_stat_get_activity(sender.pid) WHERE datid IS NOT NULL)`;

/** The lowest bits of `tgtype` mean FOR EACH ROW, BEFORE and INSERT. */
const RUNS_BEFORE_INSERT = "tgtype & 7 = 6 AND tgenabled IN ('O', 'A')";

/** A requirement that either the backend or the server can check. */
interface Condition extends Pick<Requirement, "setting" | "expected" | "isEssential"> {
  /** An expression whose value is a string. */
  readonly sql: string;
  readonly safeValues: readonly string[];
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
  await checkSequence(query, table);
  const triggers = `SELECT FROM pg_trigger WHERE tgrelid = '${table}'::regclass AND ${RUNS_BEFORE_INSERT}`;
  if (await hasRow(triggers)) return;
  throw invalidOption(
    `the table ${table} has no enabled trigger BEFORE INSERT FOR EACH STATEMENT, so its entries can become visible out of order. Create the trigger take_turns as in ${GUIDE}`,
  );
}

/** @throws OracleError TSO_INVALID_OPTION */
export async function checkDurability(query: Query, options: ResolvedOptions): Promise<void> {
  const conditions = listConditions(options);
  const columns = conditions.map(({ sql }, at) => `${sql} AS setting${at}`);
  const [row] = await query<{ isStandby: boolean; [column: `setting${number}`]: string }>(
    `SELECT pg_is_in_recovery() AS "isStandby", ${columns.join(", ")}`,
  );
  const requirements = conditions.map((condition, at): Requirement => {
    const value = row?.[`setting${at}`];
    return { ...condition, value, isMet: condition.safeValues.some((safe) => safe === value) };
  });
  checkRequirements(
    "PostgreSQL",
    [requirePrimary(row?.isStandby), ...requirements],
    options.acceptSettings,
  );
}

/** Returns SQL that is true on a primary if, and only if, `checkDurability` passes there. */
export function formatIsDurable(options: ResolvedOptions): string {
  return listConditions(options)
    .filter(({ setting, isEssential }) => isEssential || !options.acceptSettings?.includes(setting))
    .map(({ sql, safeValues }) => `${sql} IN ('${safeValues.join("', '")}')`)
    .join(" AND ");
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

/** @throws OracleError TSO_INVALID_OPTION */
export function checkPrimary(isStandby: boolean | undefined): void {
  checkRequirements("PostgreSQL", [requirePrimary(isStandby)]);
}

function listConditions({ table, snapshots }: ResolvedOptions): readonly Condition[] {
  return [
    { setting: "fsync", sql: "current_setting('fsync')", safeValues: ["on"], expected: "on" },
    {
      setting: "synchronous_commit",
      sql: "current_setting('synchronous_commit')",
      safeValues: ["on", "remote_apply"],
      expected: "on or remote_apply",
      isEssential: true, // Every role can set it for itself.
    },
    ...[table, snapshots].map((name) => ({
      setting: `the table ${name.replaceAll('"', "")}`,
      sql: `(SELECT CASE relpersistence WHEN 'p' THEN 'logged' ELSE 'unlogged' END
        FROM pg_class WHERE oid = '${name}'::regclass)`,
      safeValues: ["logged"],
      expected: "logged, or a crash empties it. Run ALTER TABLE ... SET LOGGED",
      isEssential: true,
    })),
  ];
}

function requirePrimary(isStandby: boolean | undefined): Requirement {
  return {
    setting: "the server",
    value: "a standby",
    isMet: !isStandby,
    expected: "the primary",
    isEssential: true,
  };
}

/**
 * With a cache, each connection has its own block of positions, which the trigger cannot order. The
 * column either owns its sequence, or only names it in its default.
 */
async function checkSequence(query: Query, table: string): Promise<void> {
  const [cached] = await query<{ name: string; size: string }>(
    `SELECT seqrelid::regclass::text AS name, seqcache AS size FROM pg_sequence
      WHERE seqcache > 1 AND seqrelid IN (
        SELECT pg_get_serial_sequence('${table}', 'position')::regclass::oid
        UNION SELECT refobjid FROM pg_attrdef
          JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum
          JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = pg_attrdef.oid
          WHERE adrelid = '${table}'::regclass AND attname = 'position')`,
  );
  if (cached === undefined) return;
  throw invalidOption(
    `the sequence of the table ${table} has CACHE ${cached.size}, so its entries can become visible out of order. Run ALTER SEQUENCE ${cached.name} CACHE 1, and reconnect every writer`,
  );
}
