import { randomUUID } from "node:crypto";
import { afterAll, beforeAll, describe, test } from "vitest";
import { postgresStore } from "../../../../../src/backends/stores/postgres/index.ts";
import { headCodec, successor } from "../../../../../src/backends/stores/shared/head.ts";
import { storeDriver } from "../../../../../src/oracle/drivers/store.ts";
import {
  type DriverUnderTest,
  driverConformance,
} from "../../../../../src/testing/conformance/driver.ts";
import { PgBouncer } from "../../../../support/postgres/pgbouncer.ts";
import { PostgresServer } from "../../../../support/postgres/postgres-server.ts";
import { Scene } from "../../../../support/postgres/scene.ts";
import { isMissing } from "../../../../support/tools.ts";

describe.skipIf(isMissing("postgres", "pgbouncer"))("the oracle on PostgreSQL", () => {
  const scene = new Scene();
  let postgres: PostgresServer;
  let pooler: PgBouncer;
  let oracles = 0;

  beforeAll(async () => {
    postgres = await scene.add(PostgresServer.start());
    pooler = await scene.add(PgBouncer.start(postgres));
  });
  afterAll(() => scene.close());

  /** Begins a new epoch, as another server does that takes over. In `lead`, that one resigns. */
  async function depose(schema: string): Promise<void> {
    const { state } = await postgres.untilRow<{ state: Buffer }>(`table ${schema}.head`);
    const before = headCodec.decode(state);
    const head = successor(before, { reign: before.reign + 1n, commit: 0 });
    await postgres.sql(
      `update ${schema}.head set epoch = $1, state = $2, token = $3, leader = '127.0.0.1:2'`,
      [`${head.reign}`, Buffer.from(headCodec.encode(head)), randomUUID()],
    );
  }

  async function make(url: string): Promise<DriverUnderTest> {
    const schema = `oracle${++oracles}`;
    // The suite expects a leadership to last, so a slow machine must not outlast the lease.
    const open = (create = false) =>
      storeDriver(
        postgresStore({ url, schema, create, advertise: "127.0.0.1:1", leaseSeconds: 60 }),
      );
    let driver = open(true);
    return {
      driver,
      reopen: async () => {
        await driver.close();
        driver = open();
        return driver;
      },
      depose: () => depose(schema),
      lead: async () => void (await postgres.sql(`update ${schema}.head set leader = null`)),
    };
  }

  describe("directly", () => {
    for (const { name, run } of driverConformance(() => make(postgres.url))) test(name, run);
  });

  describe("through PgBouncer in transaction mode", () => {
    for (const { name, run } of driverConformance(() => make(pooler.url))) test(name, run);
  });
});
