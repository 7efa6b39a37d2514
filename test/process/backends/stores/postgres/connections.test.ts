/** The pool and the monitor of the PostgreSQL store, on a real database. */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { chmodSync, copyFileSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createConnection, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { createServer as createTlsServer } from "node:tls";
import { inspect } from "node:util";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { Connections } from "../../../../../src/backends/stores/postgres/connections.ts";
import {
  DatabaseMonitor,
  type DatabaseMonitorOptions,
} from "../../../../../src/backends/stores/postgres/monitor.ts";
import type { PostgresAccess } from "../../../../../src/backends/stores/postgres/options.ts";
import { Prepared } from "../../../../../src/backends/stores/postgres/prepared.ts";
import { type Logger, silentLogger } from "../../../../../src/lib/base/logger.ts";
import { READABLE, toUtf16 } from "../../../../support/encodings.ts";
import {
  requestBinaryResults,
  setGlobalParsers,
} from "../../../../support/postgres/global-settings.ts";
import { PgBouncer } from "../../../../support/postgres/pgbouncer.ts";
import { connectTo, PostgresServer, urlOf } from "../../../../support/postgres/postgres-server.ts";
import { reservePort } from "../../../../support/processes/ports.ts";
import { Processes } from "../../../../support/processes/server-process.ts";
import { locatePem, readPem } from "../../../../support/tls-fixtures.ts";
import { isMissing } from "../../../../support/tools.ts";
import { until } from "../../../../support/until.ts";

const PASSWORD = "s3cret:@/ ?%\\é";
/** Only a hang takes this long. */
const PATIENCE_MS = 60_000;

function connect(url: string, password?: PostgresAccess["password"]): Connections {
  const connections = new Connections({ url, password });
  onTestFinished(() => connections.close());
  return connections;
}

/** Returns the first column of the first row. */
async function ask(connections: Connections, text: string): Promise<unknown> {
  const [row = {}] = await connections.query<object>(text, [], PATIENCE_MS);
  return Object.values(row)[0];
}

const isEncrypted = (connections: Connections): Promise<unknown> =>
  ask(connections, "select ssl from pg_stat_ssl where pid = pg_backend_pid()");

const permanent = (text: string) => ({
  fate: "refused",
  isTransient: false,
  message: expect.stringContaining(text),
});

/** A host that accepts connections and never answers. */
async function startSilentHost(): Promise<{ readonly port: number; readonly open: Set<Socket> }> {
  const open = new Set<Socket>();
  const port = await reservePort();
  const host = createServer((socket) => {
    open.add(socket.resume());
    socket.on("error", () => undefined).on("close", () => open.delete(socket));
  });
  await once(host.listen(port, "127.0.0.1"), "listening");
  onTestFinished(() => void host.close());
  return { port, open };
}

describe.skipIf(isMissing("postgres", "pgbouncer"))("PostgreSQL", () => {
  let server: PostgresServer;
  let home: string;

  beforeAll(async () => {
    home = mkdtempSync(join(tmpdir(), "tsoracle-home-"));
    chmodSync(home, 0o777); // the server creates its socket here
    for (const name of Object.keys(process.env)) {
      if (name.startsWith("PG")) vi.stubEnv(name, undefined);
    }
    vi.stubEnv("HOME", home);
    server = await PostgresServer.start({
      settings: { ssl: "on", ssl_ca_file: "ca.crt", unix_socket_directories: home },
      hba: [
        "local all all trust",
        "host all ann 127.0.0.1/32 scram-sha-256",
        "hostssl all client 127.0.0.1/32 cert",
        "hostssl all plain 127.0.0.1/32 reject",
      ],
      files: {
        "ca.crt": readPem("authority.pem"),
        "server.crt": readPem("server.pem"),
        "server.key": readPem("server.key"),
        "elsewhere.crt": readPem("nodes/elsewhere.pem"),
        "elsewhere.key": readPem("nodes/elsewhere.key"),
      },
    });
    await server.sql(`create user ann password ${pg.escapeLiteral(PASSWORD)};
      create user client; create user plain; create table numbers (n int primary key)`);
  }, 2 * PATIENCE_MS);

  afterAll(async () => {
    vi.unstubAllEnvs();
    await server?.close();
    rmSync(home, { recursive: true });
  });

  /** Changes a setting for the current test. */
  async function set(name: string, value: string): Promise<void> {
    const { before } = await server.untilRow("select current_setting($1) as before", [name]);
    onTestFinished(() => server.set(name, String(before)), PATIENCE_MS);
    await server.set(name, value);
  }

  describe("TLS", () => {
    test.each([
      ["postgres", "", true],
      ["plain", "", false],
      ["postgres", "sslmode=disable", false],
      ["postgres", "sslmode=no-verify", true],
      ["postgres", `sslmode=require&sslrootcert=${locatePem("authority.pem")}`, true],
      ["postgres", `sslmode=verify-full&sslrootcert=${locatePem("authority.pem")}`, true],
      [
        "client",
        `sslmode=no-verify&sslcert=${locatePem("client.pem")}&sslkey=${locatePem("client.key")}`,
        true,
      ],
      ["ann", "sslmode=no-verify&channel_binding=require", true],
    ])("%s connects with %j", async (user, query, expected) => {
      const url = `${urlOf([server], { user, password: PASSWORD })}?${query}`;
      expect(await isEncrypted(connect(url))).toBe(expected);
    });

    test.each([
      ["plain", "sslmode=no-verify", "pg_hba.conf"],
      ["postgres", "sslmode=verify-full", "certificate"],
      ["postgres", `sslrootcert=${locatePem("nodes/authority.pem")}`, "certificate"],
      ["postgres", "sslrootcert=/nowhere", "/nowhere"],
      ["postgres", `sslrootcert=${locatePem("README.md")}`, "not a PEM file"],
      ["postgres", "sslmode=no-verify&channel_binding=require", "channel_binding is require"],
    ])("%s is refused with %j", async (user, query, reason) => {
      const connections = connect(`${urlOf([server], { user })}?${query}`);
      await expect(isEncrypted(connections)).rejects.toMatchObject(permanent(reason));
    });

    test("only verify-full checks the host name, and a renewed CA file is read", async () => {
      const ca = join(home, "ca.pem");
      copyFileSync(locatePem("authority.pem"), ca);
      const connections = connect(`${server.url}?sslmode=verify-ca&sslrootcert=${ca}`);
      expect(await isEncrypted(connections)).toBe(true);

      await set("ssl_cert_file", "elsewhere.crt");
      await set("ssl_key_file", "elsewhere.key");
      writeFileSync(ca, toUtf16(readPem("nodes/authority.pem")));
      connections.failOver();
      expect(await isEncrypted(connections)).toBe(true);
      const strict = connect(`${server.url}?sslmode=verify-full&sslrootcert=${ca}`);
      await expect(isEncrypted(strict)).rejects.toMatchObject(permanent("altnames"));
    });

    test("sslrootcert=system trusts SSL_CERT_FILE", async () => {
      const url = `${server.url}?sslrootcert=system`;
      vi.stubEnv("SSL_CERT_FILE", locatePem("authority.pem"));
      const trusting = connect(url);
      vi.stubEnv("SSL_CERT_FILE", undefined);
      expect(await isEncrypted(trusting)).toBe(true);
      await expect(isEncrypted(connect(url))).rejects.toMatchObject(permanent("certificate"));
    });

    // Node reads this variable when it starts.
    test("sslrootcert=system trusts NODE_EXTRA_CA_CERTS alongside the system's bundle", async () => {
      const processes = new Processes();
      onTestFinished(() => processes.end());
      const url = `${server.url}?sslrootcert=system`;
      const args = ["init", "--postgres-url", url, "--postgres-schema", "extra_cas"];
      const env = { SSL_CERT_FILE: locatePem("nodes/authority.pem") };
      expect((await processes.run(args, { env })).stderr).toContain("self-signed certificate");
      const extra = { ...env, NODE_EXTRA_CA_CERTS: locatePem("authority.pem") };
      expect(await processes.run(args, { env: extra })).toMatchObject({ code: 0 });
    });

    test("the bounds on the protocol version apply", async () => {
      const version = "select version from pg_stat_ssl where pid = pg_backend_pid()";
      const old = connect(`${server.url}?ssl_max_protocol_version=TLSv1.2`);
      expect(await ask(old, version)).toBe("TLSv1.2");
      await set("ssl_max_protocol_version", "TLSv1.2");
      const modern = connect(`${server.url}?ssl_min_protocol_version=TLSv1.3`);
      await expect(ask(modern, version)).rejects.toThrow("protocol version");
    });

    test("sslnegotiation=direct connects through a TLS proxy", async () => {
      const [cert, key] = ["server.pem", "server.key"].map((name) => readPem(name));
      const proxy = createTlsServer({ cert, key }, (socket) =>
        pipeline(socket, createConnection(server.port, "127.0.0.1"), socket, () => undefined),
      );
      const port = await reservePort();
      await once(proxy.listen(port, "127.0.0.1"), "listening");
      onTestFinished(() => void proxy.close());
      const url = `${server.url}?port=${port}&sslmode=no-verify&sslnegotiation=direct&fallback_application_name=x`;
      expect(await ask(connect(url), "show application_name")).toBe("x");
    });

    test("a pooler without TLS works by default, but not with sslmode=require", async () => {
      const pooler = await PgBouncer.start(server);
      onTestFinished(() => pooler.close());
      expect(await ask(connect(pooler.url), "show application_name")).toBe("tsoracle");
      const strict = connect(`${pooler.url}?sslmode=require`);
      await expect(isEncrypted(strict)).rejects.toMatchObject(permanent("SSL"));
    });

    test("a prepared statement runs once per call, in whichever session a pooler picks", async () => {
      const pooler = await PgBouncer.start(server);
      onTestFinished(() => pooler.close());
      const connections = connect(pooler.url);
      // The second session is opened while the first one is busy.
      await connections.transaction("begin", () => connections.query("create sequence calls"));
      const statement = new Prepared(`select nextval('calls') as call, $1::text as text,
        pg_backend_pid() as pid, (select count(*) from pg_prepared_statements) as prepared`);
      const sessions = new Set();
      for (let call = 1; call <= 6; call++) {
        const [row] = await connections.execute<{ pid: number }>(statement, ["'$1\\"], 5_000);
        expect(row).toMatchObject({ call: `${call}`, text: "'$1\\", prepared: "1" });
        sessions.add(row?.pid);
      }
      expect(sessions.size).toBeGreaterThan(1);
    });

    test("a prepared statement is planned once, with an index even for a tiny table", async () => {
      const connections = connect(server.url);
      await server.sql(
        "create table tiny (key int primary key); insert into tiny values (1); analyze tiny",
      );
      const statement = new Prepared(`select pg_stat_get_xact_numscans('tiny'::regclass) as scans,
        (select custom_plans from pg_prepared_statements) as plans from tiny where key = $1`);
      for (let call = 0; call < 2; call++) {
        expect(await connections.execute(statement, [1], 5_000)).toEqual([
          { scans: "0", plans: "0" },
        ]);
      }
      expect(await ask(connections, "show enable_seqscan")).toBe("on");
    });

    test("a Unix socket works without it", async () => {
      const connections = connect(`postgres://postgres@:${server.port}?host=${home}`);
      expect(await ask(connections, "select inet_client_addr()")).toBeNull();
    });
  });

  describe("a password", () => {
    test("is never part of an error, and is requested again for each connection", async () => {
      let password = "s3cret, but wrong";
      const url = urlOf([server], { user: "ann", password: PASSWORD });
      const connections = connect(url, async () => password);
      const error = await ask(connections, "select user").catch((cause: unknown) => cause);
      expect(error).toMatchObject({ code: "28P01", ...permanent(server.address) });
      expect(inspect([error, connections], { showHidden: true })).not.toContain("s3cret");
      password = PASSWORD;
      expect(await ask(connections, "select user")).toBe("ann");
    });

    test("comes from the first matching line of a private password file", async () => {
      const file = join(home, ".pgpass");
      const connections = connect(urlOf([server], { user: "ann" }));
      const login = () => ask(connections, "select user");
      await expect(login()).rejects.toMatchObject(permanent("password is required"));
      const escaped = PASSWORD.replace(/[:\\]/g, "\\$&");
      writeFileSync(file, `*:*:*:bob:no\n${server.address}:*:ann:${escaped}\n*:*:*:*:no\n`);
      chmodSync(file, 0o644);
      await expect(login()).rejects.toMatchObject(permanent("chmod 600"));
      chmodSync(file, 0o600);
      expect(await login()).toBe("ann");
    });

    const line = `*:*:*:ann:${PASSWORD.replace(/[:\\]/g, "\\$&")}\r\n`;
    const loginWith = (contents: Uint8Array): Promise<unknown> => {
      const file = join(home, "saved.pgpass");
      writeFileSync(file, contents, { mode: 0o600 });
      return ask(connect(`${urlOf([server], { user: "ann" })}?passfile=${file}`), "select user");
    };

    test.each(READABLE)("comes from the first line of a file in %s", async (_, encode) => {
      expect(await loginWith(encode(line))).toBe("ann");
    });

    test("is not taken from a file in Latin-1, and is not quoted", async () => {
      const error = await loginWith(Buffer.from(line, "latin1")).catch((cause: unknown) => cause);
      expect(error).toMatchObject(permanent("saved.pgpass is not valid UTF-8"));
      expect(inspect(error)).not.toContain("s3cret");
    });
  });

  describe("several hosts", () => {
    test("a replica is skipped until it is promoted and the old primary is read-only", async () => {
      const replica = await server.replica();
      onTestFinished(() => replica.close());
      await expect(ask(connect(replica.url), "select")).rejects.toMatchObject({
        fate: "refused",
        isTransient: true,
        message: expect.stringContaining("replica"),
      });
      const connections = connect(urlOf([replica, server]));
      expect(await ask(connections, "select inet_server_port()")).toBe(server.port);

      await replica.promote();
      await ask(connections, "set default_transaction_read_only = on");
      const write = () => ask(connections, "delete from numbers");
      await expect(write()).rejects.toMatchObject({ code: "25006", fate: "refused" });
      await write();
    });

    test("a closed port and a silent host are passed over", async () => {
      const silent = await startSilentHost();
      const url = urlOf([{ port: await reservePort() }, silent, server]);
      const connections = connect(`${url}?connect_timeout=9999`);
      expect(await ask(connections, "select 1")).toBe(1);
      expect(connections.endpoint).toBe(server.address);
      await until("the attempt is abandoned", () => silent.open.size === 0 || undefined);
    });

    test("a silent host gets a bounded number of connections, which close destroys", async () => {
      const silent = await startSilentHost();
      const connections = connect(`${urlOf([silent])}?connect_timeout=9999`);
      const results = await Promise.allSettled(
        Array.from({ length: 20 }, () => connections.query("select", [], 50)),
      );
      for (const result of results) {
        expect(result).toMatchObject({ reason: { fate: "refused", isTransient: true } });
      }
      await until("16 are open", () => silent.open.size >= 16 || undefined);
      expect(silent.open.size).toBe(16);
      connections.close();
      await until("all are closed", () => silent.open.size === 0 || undefined);
    });
  });

  describe("a statement", () => {
    test.each(["on", "off"])(
      "keeps its values intact with standard_conforming_strings = %s",
      async (setting) => {
        const connections = connect(server.url);
        await ask(connections, `set standard_conforming_strings = ${setting}`);
        const parts = ["", "'", "\\", '"', "$1", "$&", "$$", ";--", "\n", "ぁ", "{,}", "047"];
        const sql = `select $1::text as "$2'", '$3"' as fixed, $2::bytea as one,
          array_to_string($3::bytea[], ',') as many`;
        for (const text of parts.flatMap((first) => parts.map((second) => first + second))) {
          const one = Buffer.from(text);
          const many = [...text].map((each) => Buffer.from(`${each}\0`));
          const inHex = many.map((bytes) => `\\x${bytes.toString("hex")}`).join();
          expect(await connections.query(sql, [text, one, many])).toEqual([
            { "$2'": text, fixed: '$3"', one, many: inHex },
          ]);
        }
        await expect(connections.query("select $1", ["a\0"])).rejects.toMatchObject({
          code: "22021",
        });
      },
    );

    test("is followed by an orderly end of its session", async () => {
      await server.sql("create database orderly");
      const connections = connect(urlOf([server], { database: "orderly" }));
      expect(await isEncrypted(connections)).toBe(true);
      connections.close();
      await server.untilRow(
        "select where not exists (select from pg_stat_activity where datname = 'orderly')",
      );
      const sql =
        "select sessions_abandoned::int as n from pg_stat_database where datname = 'orderly' and sessions > 0";
      expect(await server.untilRow(sql)).toEqual({ n: 0 });
    });

    test("that times out is lost, and can still take effect", async () => {
      const holder = await connectTo(server);
      onTestFinished(() => holder.end());
      await holder.query("begin; lock numbers");
      const connections = connect(server.url);
      await ask(connections, "select");
      const insert = connections.query("insert into numbers values ($1)", [1], 100);
      await expect(insert).rejects.toMatchObject({ fate: "lost", isTransient: true });
      await holder.query("commit");
      await server.untilRow("select from numbers where n = 1");
    });

    test("whose wait for a synchronous standby is cancelled is lost", async () => {
      await set("synchronous_standby_names", "absent");
      const connections = connect(server.url);
      // The checkpointer, which enables the wait, may learn of the setting a little later.
      const insert = until("a commit fails", () =>
        ask(connections, "insert into numbers values (-txid_current())").then(
          () => undefined,
          (error: unknown) => error,
        ),
      );
      await server.untilRow(
        "select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'",
      );
      expect(await insert).toMatchObject({ code: "01000", fate: "lost" });
    });

    test("reuses its connection after a rejection, but not after the server closed it", async () => {
      const connections = connect(server.url);
      const pid = await ask(connections, "select pg_backend_pid()");
      await expect(ask(connections, "table absent")).rejects.toMatchObject(permanent("absent"));
      expect(await ask(connections, "select pg_backend_pid()")).toBe(pid);
      await server.sql("select pg_terminate_backend($1)", [pid]);
      await server.untilRow("select where $1 not in (select pid from pg_stat_activity)", [pid]);
      expect(await ask(connections, "select pg_backend_pid()")).not.toBe(pid);
    });

    test.each(["hex", "escape"])("ignores the settings of pg, with bytes as %s", async (format) => {
      setGlobalParsers(() => "changed");
      requestBinaryResults();
      const bytes = Buffer.from([...Buffer.from("\\x41\\\\101"), ...new Array(256).keys(), 0x5c]);
      const exact = String(2n ** 100n + 1n);
      const id = randomUUID();
      const sql = `set local bytea_output = ${format};
        select $1::bytea as bytes, $2::numeric as exact, $3::uuid as id, 'é' as text,
          1::bigint as big, -1 as small, true as yes, false as no`;
      expect(await connect(server.url).query(sql, [bytes, exact, id], PATIENCE_MS)).toEqual([
        { bytes, exact, id, text: "é", big: "1", small: -1, yes: true, no: false },
      ]);
    });

    test("in a transaction takes effect only if the whole transaction succeeds", async () => {
      const connections = connect(server.url);
      const insert = (n: number, last: () => Promise<unknown> | string) =>
        connections.transaction("begin", async (session) => {
          await session.query("insert into numbers values ($1)", [n]);
          const next = await last();
          await session.query(String(next)).catch(() => undefined);
        });
      await expect(insert(10, () => Promise.reject(new Error("own")))).rejects.toThrow("own");
      await expect(insert(11, () => "select 1 / 0")).rejects.toMatchObject({ fate: "refused" });
      await insert(12, () => "select");
      expect(await server.sql("select n from numbers where n >= 10")).toEqual([{ n: 12 }]);
    });
  });

  describe("the monitor, with an ordinary role", () => {
    function watch(options: Partial<DatabaseMonitorOptions> = {}) {
      const monitor = new DatabaseMonitor({
        connections: connect(urlOf([server], { user: "plain" })),
        schema: "Absent",
        allowUnsafeSettings: false,
        losslessFailover: false,
        logger: silentLogger,
        ...options,
      });
      const poll = async (): Promise<readonly string[] | undefined> => {
        await monitor.poll();
        return monitor.status?.warnings.map(({ severity, about }) => `${severity} ${about}`);
      };
      return { monitor, poll };
    }

    test("reports a healthy server before the tables exist", async () => {
      const { monitor, poll } = watch();
      await monitor.checkSettings();
      expect(await poll()).toEqual([]);
      expect(monitor.status?.members).toMatchObject([
        { endpoint: server.address, leads: true, version: expect.stringMatching(/^\d+\S*$/) },
      ]);
    });

    test("refuses fsync = off unless it is allowed, and warns of risky settings", async () => {
      await set("fsync", "off");
      await set("full_page_writes", "off");
      await expect(watch().monitor.checkSettings()).rejects.toMatchObject({
        code: "TSO_INVALID_OPTION",
        message: expect.stringContaining("fsync = off"),
      });
      const { monitor, poll } = watch({ allowUnsafeSettings: true, losslessFailover: true });
      await monitor.checkSettings();
      expect(await poll()).toEqual([
        "urgent failover",
        "warning unsafe-settings",
        "warning full-page-writes",
      ]);
    });

    test("refuses an unlogged table", async () => {
      await server.sql('create schema "A b"; create unlogged table "A b".items (n int unique)');
      const { monitor, poll } = watch({ schema: "A b" });
      await expect(monitor.checkSettings()).rejects.toThrow('"A b".items');
      expect(await poll()).toEqual(["urgent unsafe-settings"]);
      expect(monitor.status?.members[0]?.sizeBytes).toBeGreaterThan(0);
    });

    test("names the session of another role that keeps an old snapshot", async () => {
      const holder = await connectTo(server);
      onTestFinished(() => holder.end());
      await holder.query("begin isolation level repeatable read");
      const { rows } = await holder.query("select pg_backend_pid() as pid");
      await server.sql(`do $$ begin for i in 1..5000 loop
        perform set_config('synchronous_commit', 'off', true), txid_current(); commit;
      end loop; end $$`);
      const { monitor, poll } = watch();
      expect([await poll(), await poll()]).toEqual([[], ["warning old-snapshot"]]);
      expect(monitor.status?.warnings[0]?.problem).toContain(`pid ${rows[0].pid} `);
      await holder.query("commit");
      expect(await poll()).toEqual([]);
    });

    test("logs a refused login without the password", async () => {
      const lines: unknown[] = [];
      const logger: Logger = { ...silentLogger, warn: (...line) => void lines.push(line) };
      const connections = connect(urlOf([server], { user: "ann", password: "s3cret" }));
      const { monitor, poll } = watch({ connections, logger });
      expect(await poll()).toEqual(["urgent members"]);
      const output = JSON.stringify([lines, monitor.status]);
      expect(lines).toMatchObject([
        [{ event: "postgres-warning" }, expect.stringContaining("ann")],
      ]);
      expect(output).not.toContain("s3cret");
    });
  });
});
