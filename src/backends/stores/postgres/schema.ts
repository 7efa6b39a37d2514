/** The tables of one oracle. `docs/internals/storage.md` describes their columns. */
import type { Queryable } from "./connections.ts";
import { resolveSchema } from "./options.ts";

/** The quoted, qualified names. A pooler does not keep a `search_path` between statements. */
export interface Names {
  readonly schema: string;
  readonly head: string;
  readonly items: string;
  /** The schema as the user names it, for messages only. */
  readonly unquotedSchema: string;
}

export function namesIn(name: string): Names {
  const schema = `"${name.replaceAll('"', '""')}"`;
  return { schema, head: `${schema}.head`, items: `${schema}.items`, unquotedSchema: name };
}

/**
 * Returns the SQL that creates the store's tables, for a migration tool. `tsoracle init` creates them
 * itself if its role may.
 * @param schema The name of the schema. The default is "tsoracle".
 * @throws OracleError TSO_INVALID_OPTION if the name is invalid.
 */
export function schemaSql(schema?: string): string {
  const names = namesIn(resolveSchema(schema));
  return [
    `create schema if not exists ${names.schema};`,
    createHead(names),
    createItems(names),
    `insert into ${names.head} default values;\n`,
  ].join("\n\n");
}

// The free space in each page lets PostgreSQL update a row in place, without touching the index.
function createHead({ head }: Names): string {
  return `create table ${head} (
  id integer primary key default 1 check (id = 1),
  epoch numeric(20) not null default 0,
  leader text,
  beat bigint not null default 0,
  token uuid not null default gen_random_uuid(),
  home text,
  blocked text,
  state bytea
) with (fillfactor = 50);`;
}

// Keys are bytes, because `text` cannot hold U+0000.
function createItems({ items }: Names): string {
  return `create table ${items} (
  key bytea primary key,
  made bigint generated always as identity,
  value bytea not null
) with (fillfactor = 80);`;
}

/**
 * Creates whatever is missing. If only one table was left, the state is incomplete and is blocked.
 * @param session An open transaction.
 */
export async function createMissing(session: Queryable, names: Names): Promise<void> {
  // Concurrent `create` statements fail with a duplicate key, even with `if not exists`.
  await session.query("select pg_advisory_xact_lock(hashtext($1))", [`tsoracle ${names.schema}`]);
  // A role without the right to create is refused even if the object exists, so look first.
  const [has] = await session.query<Record<keyof Names, boolean>>(
    `select count(n.oid) > 0 as schema, bool_or(relname = 'head') as head,
       bool_or(relname = 'items') as items
     from pg_namespace n left join pg_class c on relnamespace = n.oid
     where '"' || replace(nspname, '"', '""') || '"' = $1`,
    [names.schema],
  );
  if (!has?.schema) await session.query(`create schema ${names.schema}`);
  if (!has?.items) await session.query(createItems(names));
  if (!has?.head) {
    await session.query(createHead(names));
    await session.query(`insert into ${names.head} default values`);
  }
  if (Boolean(has?.head) !== Boolean(has?.items)) {
    await session.query(`update ${names.head} set blocked = $1, token = default`, [
      `the table ${has?.head ? names.items : names.head} was missing`,
    ]);
  }
}
