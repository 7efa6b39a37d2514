/** A second backend of `openHostLog`, which polls and whose positions have gaps. */
import { randomBytes } from "node:crypto";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { listBackendTests } from "../../examples/bring-your-own-log/conformance.ts";
import { startHost } from "../../examples/bring-your-own-log/host.ts";
import { encode } from "../../examples/bring-your-own-log/ledger.ts";
import { createPostgresLog, SCHEMA } from "../../examples/bring-your-own-log/postgres-log.ts";
import { PostgresServer, urlOf } from "../support/postgres/postgres-server.ts";
import { isMissing } from "../support/tools.ts";

describe.skipIf(isMissing("postgres"))("on a PostgreSQL table", () => {
  let server: PostgresServer;
  let count = 0;

  beforeAll(async () => {
    server = await PostgresServer.start();
  }, 120_000);
  afterAll(() => server.close());

  async function createPool(settings = "") {
    const schema = `test_${++count}`;
    const pool = new pg.Pool({
      connectionString: urlOf([server]),
      options: `-c search_path=${schema} ${settings}`,
    });
    pool.on("error", () => undefined); // The server can stop before an idle connection has closed.
    onTestFinished(() => pool.end());
    await pool.query(`CREATE SCHEMA ${schema}; ${SCHEMA}`);
    await pool.query("ALTER TABLE events ALTER position SET INCREMENT BY 7 RESTART 100");
    return pool;
  }

  const create = async () => createPostgresLog(await createPool(), { deletesEntries: true });

  for (const { name, run } of listBackendTests(create)) test(name, run);

  test("a trim deletes entries only on request", async () => {
    const pool = await createPool();
    const position = await createPostgresLog(pool).append(encode("history"));
    await createPostgresLog(pool).trim(position + 1);
    expect((await pool.query("SELECT FROM events")).rowCount).toBe(1);
    await createPostgresLog(pool, { deletesEntries: true }).trim(position + 1);
    expect((await pool.query("SELECT FROM events")).rowCount).toBe(0);
  });

  test("a snapshot of several slices is loaded unchanged", async () => {
    const backend = await create();
    const bytes = randomBytes(16 * 1024 * 1024 + 1);
    await backend.saveSnapshot(2, bytes);
    await backend.saveSnapshot(1, encode("older"));
    expect(bytes.equals((await backend.loadSnapshot()) ?? expect.fail())).toBe(true);
  });

  test("each setting that can lose an entry is refused", async () => {
    const expectRefusal = async (pool: pg.Pool, problem: string) => {
      const backend = createPostgresLog(pool);
      await expect(backend.loadSnapshot()).rejects.toThrow(problem);
      await expect(backend.append(encode(1))).rejects.toThrow(problem);
      await expect(backend.saveSnapshot(1, encode(1))).rejects.toThrow(problem);
    };
    await expectRefusal(await createPool("-c synchronous_commit=off"), "synchronous_commit is off");
    const unlogged = await createPool();
    await unlogged.query("ALTER TABLE events SET UNLOGGED");
    await expectRefusal(unlogged, "a crash empties events");
    onTestFinished(() => server.set("fsync", "on"));
    await server.set("fsync", "off");
    await expectRefusal(await createPool(), "fsync is off");
  });

  test("no entry of concurrent writers is missed", async () => {
    const backend = await create();
    const host = await startHost({ backend, node: 1, init: true });
    onTestFinished(() => host.close());
    await Promise.all(
      Array.from({ length: 1_000 }, (_, id) =>
        backend.append(encode({ type: "order", id: `${id}` })),
      ),
    );
    await host.log.barrier();
    expect(host.ledger.orders.size).toBe(1_000);
  });

  test("an asynchronous standby is refused, unless it is never promoted", async () => {
    const pool = await createPool();
    const standby = await server.replica();
    onTestFinished(() => standby.close());
    await server.untilRow("select from pg_stat_replication where state = 'streaming'");
    await expect(createPostgresLog(pool).loadSnapshot()).rejects.toThrow(
      "synchronous_standby_names is empty",
    );
    expect(await createPostgresLog(pool, { neverFailsOver: true }).loadSnapshot()).toBeUndefined();
  });
});
