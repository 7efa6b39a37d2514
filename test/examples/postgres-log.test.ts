/** A second backend of `openHostLog`, which polls and whose positions have gaps. */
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

  async function create() {
    const schema = `test_${++count}`;
    const pool = new pg.Pool({
      connectionString: urlOf([server]),
      options: `-c search_path=${schema}`,
    });
    pool.on("error", () => undefined); // The server can stop before an idle connection has closed.
    onTestFinished(() => pool.end());
    await pool.query(`CREATE SCHEMA ${schema}; ${SCHEMA}`);
    await pool.query("ALTER TABLE events ALTER position SET INCREMENT BY 7 RESTART 100");
    return createPostgresLog(pool);
  }

  for (const { name, run } of listBackendTests(create)) test(name, run);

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
});
