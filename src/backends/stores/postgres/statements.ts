/** The statements on the head and the items. Each is one round trip, and its own transaction. */
import { randomUUID } from "node:crypto";
import { DamagedValue } from "../shared/checksums.ts";
import { type Head, headCodec } from "../shared/head.ts";
import type { ItemWrite } from "../shared/writes.ts";
import { PostgresError, type Queryable } from "./connections.ts";
import { buildGuardSql, buildUnguardedSql } from "./guard.ts";
import type { Value } from "./literals.ts";
import { Prepared } from "./prepared.ts";
import type { Names } from "./schema.ts";

/** The only row of the table `head`. */
export interface HeadRow {
  /** Missing until the first server or import has taken over. */
  readonly head: Head | undefined;
  /** Present instead of `head` if that is damaged. Only a recovery may then write. */
  readonly damage?: DamagedValue;
  /** The leader's client address. Missing if the last leader has resigned. */
  readonly leader: string | undefined;
  /** Changes with every commit and heartbeat. */
  readonly beat: string;
  /** Changes with the state, the epoch and the mark. Every write is conditional on it. */
  readonly token: string;
  readonly home: string | undefined;
  readonly currentHome: string;
  /** The reason why no server may lead: the mark of a rollback, or `IMPORTING`. */
  readonly blocked: string | undefined;
}

/** The value of `blocked` from the start of an import until its transaction commits. */
export const IMPORTING = "an import is in progress or was interrupted";

/** The row as of a writer's last write. */
export interface Place {
  readonly head: Head;
  readonly token: string;
  readonly home: string;
}

export interface StoredItem {
  readonly key: Buffer;
  /** Increases with the time at which the key was created. */
  readonly made: string;
  readonly value: Buffer;
}

type Columns = Record<"beat" | "token", string> &
  Record<"leader" | "home" | "current" | "blocked", string | null> & { state: Buffer | null };

/**
 * Overrides the role's settings for one transaction. Without `synchronous_commit`, a crash loses
 * acknowledged writes. `lock_timeout` keeps abandoned copies from piling up behind a lock. A
 * cancelled wait for a synchronous standby is reported only by a warning, which must not be hidden.
 */
const SETTINGS = `set_config('synchronous_commit', 'on', true) || set_config('lock_timeout', '900', true)
  || set_config('client_min_messages', 'warning', true) is not null`;

const PAGE_ITEMS = 5_000;
const PAGE_MS = 30_000;

/** Methods return `undefined` for the row if it is missing. All of them throw PostgresError. */
export class Statements {
  readonly #database: Queryable;
  readonly #names: Names;
  readonly #homeSql: string;
  readonly #columns: string;
  readonly #readSql: string;
  readonly #guards: Record<"read" | "write", string>;
  /** A commit without the guard. It is dropped once the tables have needed the guard. */
  #plainCommit: Prepared | undefined;

  constructor(database: Queryable, names: Names, homeSql: string) {
    this.#database = database;
    this.#names = names;
    this.#homeSql = homeSql;
    this.#columns = `leader, beat, token, home, blocked, state, ${homeSql} as current`;
    this.#readSql = `select ${this.#columns} from (select) one left join ${names.head} on id = 1`;
    this.#guards = { read: buildGuardSql(names, "read"), write: buildGuardSql(names, "write") };
    this.#plainCommit = new Prepared(this.#buildCommitSql(buildUnguardedSql(names)));
  }

  /** Returns the same statements for an open transaction. */
  within(session: Queryable): Statements {
    return new Statements(session, this.#names, this.#homeSql);
  }

  /** Reads the row on the primary. */
  async read(timeoutMs?: number): Promise<HeadRow | undefined> {
    return toRow(await this.#run("read", this.#readSql, [], timeoutMs));
  }

  /** A cheaper `read` for a leader, which says nothing about the items. */
  async peek(timeoutMs: number): Promise<HeadRow | undefined> {
    return toRow(await this.#database.query(this.#readSql, [], timeoutMs)) ?? this.read(timeoutMs);
  }

  /** Returns the process ID of the session that has locked the row, if it is visible. */
  async findLockHolder(): Promise<number | undefined> {
    const sql = `select pid from pg_stat_activity, ${this.#names.head} h where backend_xid = h.xmax`;
    return (await this.#database.query<{ pid: number }>(sql))[0]?.pid;
  }

  /**
   * Begins the epoch of `head` and clears the mark, unless the row has changed since it was read.
   * @returns The new place, or `undefined` if the row had changed.
   */
  async takeOver(
    { token, beat, currentHome: home }: HeadRow,
    next: Pick<HeadRow, "leader" | "token"> & { readonly head: Head },
  ): Promise<Place | undefined> {
    const { head, leader } = next;
    const updated = await this.#run(
      "write",
      `update ${this.#names.head} set epoch = $4, state = $5, token = $6, leader = $7, home = $3,
         blocked = null
       where id = 1 and token = $1 and beat = $2 and ${this.#homeSql} = $3 and ${SETTINGS}
       returning id`,
      [token, beat, home, `${head.reign}`, encodeHead(head), next.token, leader],
    );
    return updated.length === 0 ? undefined : { head, token: next.token, home };
  }

  /**
   * Writes `next` and the items if the row has the token `previous`. Any number of copies may be
   * sent, and the returned row has `next.token` if one of them took effect.
   *
   * The row is updated even if the token differs. A copy that only read it would miss a first copy
   * for whose lock it had waited, and could see one that has not reached the synchronous standby.
   */
  async commit(
    previous: string,
    next: Place,
    items: readonly ItemWrite[],
    timeoutMs: number,
  ): Promise<HeadRow | undefined> {
    const stored = items.filter(({ value }) => value !== undefined);
    const values = [
      previous,
      next.token,
      encodeHead(next.head),
      next.home,
      stored.map(({ key }) => key),
      stored.flatMap(({ value }) => value ?? []),
      items.filter(({ value }) => value === undefined).map(({ key }) => key),
    ];
    if (this.#plainCommit && this.#database.execute) {
      const row = toRow(await this.#database.execute(this.#plainCommit, values, timeoutMs));
      if (row !== undefined) return row;
      this.#plainCommit = undefined;
    }
    return toRow(await this.#run("write", this.#buildCommitSql("true"), values, timeoutMs));
  }

  /** Lets another server take over immediately. */
  async resign({ token, home }: Place, timeoutMs: number): Promise<void> {
    await this.#run(
      "write",
      `update ${this.#names.head} set leader = null, home = $2
       where id = 1 and token = $1 and ${SETTINGS}`,
      [token, home],
      timeoutMs,
    );
  }

  /** Leaves the mark of a rollback. The new token rejects every write that is in flight. */
  async block(reason: string): Promise<void> {
    const { head } = this.#names;
    const updated = await this.#run(
      "write",
      `update ${head} set blocked = coalesce(nullif(blocked, $3), $1), leader = null, token = $2
       where id = 1 and ${SETTINGS} returning id`,
      [reason, randomUUID(), IMPORTING],
    );
    if (updated.length > 0) return;
    // Separate, because an ordinary role has no right to insert. No server leads without the row.
    await this.#run(
      "write",
      `insert into ${head} (blocked) select $1 where ${SETTINGS}
       on conflict (id) do update set blocked = $1, leader = null, token = default`,
      [reason],
    );
  }

  /**
   * Keeps servers from taking over, unless the row has changed since it was read. The token stays,
   * because a paused leader would take a new one in its own epoch for a rollback.
   * @returns The new row, or `undefined` if the row had changed.
   */
  async blockForImport({ token, beat }: HeadRow): Promise<HeadRow | undefined> {
    const sql = `update ${this.#names.head} set blocked = $3, beat = beat + 1
      where id = 1 and token = $1 and beat = $2 and ${SETTINGS} returning ${this.#columns}`;
    return toRow(await this.#run("write", sql, [token, beat, IMPORTING]));
  }

  /** Undoes `blockForImport`. */
  async unblock(): Promise<void> {
    const sql = `update ${this.#names.head} set blocked = null
      where id = 1 and blocked = $1 and ${SETTINGS}`;
    await this.#run("write", sql, [IMPORTING]);
  }

  async hasItems(): Promise<boolean> {
    return (await this.#run("read", `select 1 from ${this.#names.items} limit 1`, [])).length > 0;
  }

  /**
   * Yields the items in pages, by key. Each page is read together with the token, so the pages
   * belong to one state even if they come from different connections or hosts.
   * @param token `undefined` if the row is missing.
   * @throws Error if the row no longer has `token`.
   */
  async *readItems(token: string | undefined): AsyncGenerator<readonly StoredItem[], void, void> {
    const { head, items } = this.#names;
    const sql = `select i.* from (select) one left join
        (select key, made, value from ${items} where key > $2 order by key limit ${PAGE_ITEMS}) i
      on true where $1 is not distinct from (select token from ${head} where id = 1) order by key`;
    for (let after: Buffer = Buffer.alloc(0); ;) {
      const rows = await this.#run<StoredItem | Record<keyof StoredItem, null>>(
        "read",
        sql,
        [token, after],
        PAGE_MS,
      );
      if (rows.length === 0) throw new Error(`${head} changed while the state was being read`);
      const page = rows.filter((row) => row.key !== null);
      yield page;
      const last = page[PAGE_ITEMS - 1];
      if (last === undefined) return;
      after = last.key;
    }
  }

  /** Unless `condition` holds, the statement changes nothing and returns no row. */
  #buildCommitSql(condition: string): string {
    const { head, items } = this.#names;
    return `with h as (
        update ${head} set beat = beat + (token = $1)::int,
          token = case when token = $1 then $2 else token end,
          state = case when token = $1 then $3 else state end,
          home = case when token = $1 then $4 else home end
        where id = 1 and ${condition} and ${SETTINGS}
        returning ${this.#columns}),
      put as (insert into ${items} (key, value)
        select k, v from unnest($5::bytea[], $6::bytea[]) u(k, v) where $2 = (select token from h)
        on conflict (key) do update set value = excluded.value),
      del as (delete from ${items} where key = any($7::bytea[]) and $2 = (select token from h))
      select * from h`;
  }

  #run<Row>(
    access: "read" | "write",
    sql: string,
    values: readonly Value[],
    timeoutMs?: number,
  ): Promise<Row[]> {
    return this.#database.query(`${sql}; ${this.#guards[access]}`, values, timeoutMs);
  }
}

/** The connection leads to a replica, as it can through a pooler. Its data may be outdated. */
export class OnReplica extends Error {
  override readonly name = "OnReplica";
}

/** Whether a statement failed because the schema or a table does not exist. */
export function isMissingTable(error: unknown): error is PostgresError {
  return error instanceof PostgresError && (error.code === "42P01" || error.code === "3F000");
}

function encodeHead(head: Head): Buffer {
  return Buffer.from(headCodec.encode(head));
}

function decodeHead(state: Buffer | null): Pick<HeadRow, "head" | "damage"> {
  try {
    return { head: state === null ? undefined : headCodec.decode(state) };
  } catch (error) {
    if (error instanceof DamagedValue) return { head: undefined, damage: error };
    throw error;
  }
}

function toRow([row]: readonly (Columns | Record<keyof Columns, null>)[]): HeadRow | undefined {
  if (row?.current === null) throw new OnReplica("PostgreSQL is a replica, not the primary");
  if (row?.token == null) return undefined;
  return {
    ...decodeHead(row.state),
    leader: row.leader ?? undefined,
    beat: row.beat,
    token: row.token,
    home: row.home ?? undefined,
    currentHome: row.current,
    blocked: row.blocked ?? undefined,
  };
}
