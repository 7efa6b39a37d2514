/** A real PostgreSQL server on loopback, in a temporary folder. */
import { join } from "node:path";
import pg from "pg";
import { reservePort } from "../processes/ports.ts";
import { until } from "../until.ts";
import { Workplace } from "./workplace.ts";

export interface PostgresOptions {
  /** Further lines of `postgresql.conf`. `set` overrides them. */
  readonly settings?: Readonly<Record<string, string>>;
  /** Lines of `pg_hba.conf` that come before those which trust every role on loopback. */
  readonly hba?: readonly string[];
  /** Files for the data directory, such as `server.crt` and `server.key`, by name. */
  readonly files?: Readonly<Record<string, string | Uint8Array>>;
  readonly walSegmentMib?: number;
}

export interface Login {
  /** @defaultValue "postgres", the superuser */
  readonly user?: string;
  readonly password?: string;
  /** @defaultValue "postgres" */
  readonly database?: string;
}

/** Small and quick to start, but with the default durability. */
const SETTINGS = {
  listen_addresses: "127.0.0.1",
  unix_socket_directories: "",
  shared_buffers: "16MB",
  dynamic_shared_memory_type: "mmap",
  wal_keep_size: "256MB",
  wal_retrieve_retry_interval: "100ms",
};
const TRUST = ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"];

export class PostgresServer {
  readonly port: number;
  /** SIGKILL would leave the server's children and its shared memory behind. */
  readonly #place = new Workplace("QUIT");
  /** The data directory. */
  readonly directory = join(this.#place.path, "data");
  readonly #options: PostgresOptions;

  private constructor(port: number, options: PostgresOptions) {
    this.port = port;
    this.#options = options;
  }

  /** Creates a database cluster and starts it. */
  static start(options: PostgresOptions = {}): Promise<PostgresServer> {
    return PostgresServer.#create(options, async (server) => {
      await server.#place.run("initdb", [
        ...["--pgdata", server.directory, "--username", "postgres", "--auth", "trust"],
        ...["--no-sync", "--no-locale", "--encoding", "UTF8"],
        `--wal-segsize=${options.walSegmentMib ?? 1}`,
      ]);
      server.#configure();
      await server.start();
    });
  }

  static async #create(
    options: PostgresOptions,
    prepare: (server: PostgresServer) => Promise<void>,
  ): Promise<PostgresServer> {
    const server = new PostgresServer(await reservePort(), options);
    try {
      await prepare(server);
    } catch (error) {
      await server.close();
      throw error;
    }
    return server;
  }

  /** `HOST:PORT` */
  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** The superuser's URL. Use `urlOf` for other logins. */
  get url(): string {
    return urlOf([this]);
  }

  /** The server's log so far. */
  get log(): string {
    return this.#place.log;
  }

  /** Runs SQL on a new connection. Without `values`, it may be several statements. */
  async sql<Row = Record<string, unknown>>(
    text: string,
    values?: readonly unknown[],
    login?: Login,
  ): Promise<Row[]> {
    const client = await connectTo(this, login);
    try {
      const results = [await client.query(text, values && [...values])].flat();
      return results.at(-1)?.rows ?? [];
    } finally {
      await client.end();
    }
  }

  /** Waits until the query returns a row, and returns that row. */
  untilRow<Row = Record<string, unknown>>(text: string, values?: readonly unknown[]): Promise<Row> {
    return until(
      `there is a row for: ${text}`,
      async () => (await this.sql<Row>(text, values))[0],
      25,
    );
  }

  /** Changes a setting that needs no restart. `value` is spelled as `show` prints it. */
  async set(name: string, value: string): Promise<void> {
    await this.sql(`alter system set ${name} = ${pg.escapeLiteral(value)}`);
    await this.sql("select pg_reload_conf()");
    await this.untilRow("select where current_setting($1) = $2", [name, value]);
  }

  /** Starts it after `stop`, `crash` or `copy`. Returns when it answers queries. */
  start(): Promise<void> {
    return this.#place.start("postgres", ["-D", this.directory], () => answers(this));
  }

  /** A fast shutdown, which first sends all WAL to the connected replicas. */
  stop(): Promise<void> {
    return this.#place.stop("SIGINT");
  }

  /** An immediate shutdown: WAL that is still in memory is lost, and the next start recovers. */
  crash(): Promise<void> {
    return this.#place.stop("SIGQUIT");
  }

  async restart(): Promise<void> {
    await this.stop();
    await this.start();
  }

  /** A copy of the files as they are now, as another server that has not been started. */
  copy(options: PostgresOptions = {}): Promise<PostgresServer> {
    const { settings, files } = this.#options;
    const merged = {
      ...this.#options,
      ...options,
      settings: { ...settings, ...options.settings },
      files: { ...files, ...options.files },
    };
    return PostgresServer.#create(merged, async (copy) => {
      await copy.#place.run("pg_basebackup", [
        ...["--dbname", this.url, "--pgdata", copy.directory],
        ...["--checkpoint", "fast", "--wal-method", "fetch", "--no-sync", "--no-manifest"],
      ]);
      copy.#configure();
    });
  }

  /** Starts a streaming replica. If it is synchronous, commits here wait for it from now on. */
  async replica({ isSynchronous = false } = {}): Promise<PostgresServer> {
    const replica = await this.copy({ files: { "standby.signal": "" } });
    const name = `replica${replica.port}`;
    try {
      replica.#place.write(
        "data/postgresql.auto.conf",
        `primary_conninfo = '${this.url}?application_name=${name}'\n`,
      );
      await replica.start();
      if (isSynchronous) await this.set("synchronous_standby_names", name);
      await this.untilRow(
        `select from pg_stat_replication
         where application_name = $1 and state = 'streaming' and sync_state = $2`,
        [name, isSynchronous ? "sync" : "async"],
      );
    } catch (error) {
      await replica.close();
      throw error;
    }
    return replica;
  }

  /** Waits until this replica has replayed all that `primary` has flushed so far. */
  async catchUp(primary: PostgresServer): Promise<void> {
    const { lsn } = await primary.untilRow("select pg_current_wal_flush_lsn() as lsn");
    await this.untilRow("select where pg_last_wal_replay_lsn() >= $1", [lsn]);
  }

  /** Makes this replica a primary, on a new timeline. */
  async promote(): Promise<void> {
    await this.sql("select pg_promote(false)");
    await this.untilRow("select where not pg_is_in_recovery()");
  }

  /** The SQL that replaces a schema with its present contents. */
  dump(schema: string): Promise<string> {
    const args = ["--dbname", this.url, "--schema", schema, "--clean", "--if-exists"];
    return this.#place.run("pg_dump", args);
  }

  /** Runs the output of `dump` in one transaction. */
  async restore(dump: string): Promise<void> {
    await this.#place.run("psql", [
      ...["--dbname", this.url, "--file", this.#place.write("dump.sql", dump)],
      ...["--no-psqlrc", "--single-transaction", "--set", "ON_ERROR_STOP=1"],
    ]);
  }

  /** Runs statements as if they were pasted into psql, which continues after an error. */
  async paste(statements: string): Promise<void> {
    const file = this.#place.write("pasted.sql", statements);
    await this.#place.run("psql", ["--dbname", this.url, "--file", file, "--no-psqlrc"]);
  }

  /** Ends the server and removes its files. */
  close(): Promise<void> {
    return this.#place.close();
  }

  #configure(): void {
    const { settings, hba = [], files = {} } = this.#options;
    const lines = Object.entries({ ...SETTINGS, port: this.port, ...settings }).map(
      ([name, value]) => `${name} = ${pg.escapeLiteral(String(value))}\n`,
    );
    this.#place.write("data/postgresql.conf", lines.join(""));
    this.#place.write("data/postgresql.auto.conf", "");
    this.#place.write("data/pg_hba.conf", `${[...hba, ...TRUST].join("\n")}\n`);
    for (const [name, content] of Object.entries(files)) this.#place.write(`data/${name}`, content);
  }
}

/** A server, a pooler or a relay on loopback. */
export interface Host {
  readonly port: number;
}

/** A URL that names the hosts in this order. */
export function urlOf(hosts: readonly Host[], login: Login = {}): string {
  const { user = "postgres", password, database = "postgres" } = login;
  const secret = password === undefined ? "" : `:${encodeURIComponent(password)}`;
  const addresses = hosts.map(({ port }) => `127.0.0.1:${port}`).join(",");
  return `postgres://${user}${secret}@${addresses}/${database}`;
}

/** A connection that the caller ends, for example to hold a lock. */
export async function connectTo({ port }: Host, login: Login = {}): Promise<pg.Client> {
  const defaults = { host: "127.0.0.1", user: "postgres", database: "postgres", ssl: false };
  const client = new pg.Client({ ...defaults, port, ...login });
  client.on("error", () => undefined); // the next query reports it
  await client.connect();
  return client;
}

/** Whether the superuser can connect. */
export async function answers(host: Host): Promise<boolean> {
  const client = await connectTo(host).catch(() => undefined);
  await client?.end();
  return client !== undefined;
}
