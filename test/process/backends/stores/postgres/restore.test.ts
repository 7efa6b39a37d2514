/** A database that goes back in time other than by a failover. */
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect } from "vitest";
import { openPostgres } from "../../../../../src/backends/stores/postgres/administration.ts";
import { postgresStore } from "../../../../../src/backends/stores/postgres/index.ts";
import { schemaSql } from "../../../../../src/backends/stores/postgres/schema.ts";
import { runInProcess } from "../../../../support/in-process.ts";
import { PostgresServer, urlOf } from "../../../../support/postgres/postgres-server.ts";
import { Relay } from "../../../../support/postgres/relay.ts";
import { type Oracle, test } from "../../../../support/postgres/scene.ts";
import { isMissing } from "../../../../support/tools.ts";
import { until } from "../../../../support/until.ts";

/** Grants 0 to 2, makes a backup, and then grants 3 to 5. */
async function backUpMidway<T>(leader: Oracle, backUp: () => Promise<T>): Promise<T> {
  await leader.take(3);
  const backup = await backUp();
  expect(await leader.take(3)).toEqual([3, 4, 5]);
  return backup;
}

describe.skipIf(isMissing("postgres"))("nothing is granted until the operator recovers", () => {
  let postgres: PostgresServer;

  beforeAll(async () => {
    postgres = await PostgresServer.start();
  });
  afterAll(() => postgres.close());

  const runOn = (schema: string, ...args: readonly string[]) =>
    runInProcess([...args, "--postgres-url", postgres.url, "--postgres-schema", schema]);

  test.for(["running", "stopped"])(
    "a dump that is restored while the server is %s",
    async (schema, { scene }) => {
      const leader = await scene.serve(postgres.url, { schema });
      const dump = await backUpMidway(leader, () => postgres.dump(schema));
      if (schema === "stopped") await leader.close();
      await postgres.restore(dump);
      if (schema === "running") await leader.expectStopped();

      const next = await scene.expectBlocked(postgres.url, { schema });
      expect(next.problem).toContain(`--postgres-schema ${schema}`);
      await scene.recover(postgres.url, { schema, next: 6 });
      expect(await next.take()).toEqual([6]);
    },
  );

  test("a schema that is dropped under a running leader", async ({ scene }) => {
    const schema = "dropped";
    const leader = await scene.serve(postgres.url, { schema });
    await leader.take(3);
    const timestamp = await leader.client.getTs();
    await postgres.sql(`drop schema ${schema} cascade`);
    await leader.expectStopped();

    const next = await scene.expectBlocked(postgres.url, { schema });
    await scene.recover(postgres.url, { schema, next: 3 });
    expect(await next.take()).toEqual([3]);
    expect(await next.client.getTs()).toBeGreaterThan(timestamp);
  });

  test.for([
    ["required", "drop schema required cascade"],
    ["partial", "drop table partial.items"],
  ] as const)(
    "a leader without `create` leaves the mark after: $1",
    async ([schema, drop], { scene }) => {
      await (await scene.serve(postgres.url, { schema })).close();
      const leader = await scene.serve(postgres.url, { schema });
      await leader.take(3);
      await postgres.sql(drop);
      await leader.expectStopped();
      await leader.close();

      const next = await scene.expectBlocked(postgres.url, { schema });
      expect(JSON.parse((await runOn(schema, "doctor", "--json")).stdout).faults).toEqual([]);
      await scene.recover(postgres.url, { schema, next: 3 });
      expect(await next.take()).toEqual([3]);
    },
  );

  test.for(["head", "items"])(
    "the table %s, dropped while no server runs",
    async (table, { scene }) => {
      const schema = `without_${table}`;
      const leader = await scene.serve(postgres.url, { schema });
      await leader.take(3);
      await leader.close();
      await postgres.sql(`drop table ${schema}.${table}`);
      for (const create of [false, true]) {
        const store = await scene.add(
          postgresStore({ url: postgres.url, schema, advertise: "a:1", create }),
        );
        await expect(store.check()).rejects.toThrow(`recreate "${schema}".${table}`);
      }
      expect((await runOn(schema, "init")).stderr).toContain("--print-schema");

      const statements = schemaSql(schema).split(";");
      await postgres.sql(
        statements.find((sql) => sql.includes(`table "${schema}".${table}`)) ?? "",
      );
      await scene.recover(postgres.url, { schema, next: 3 });
      expect(await (await scene.serve(postgres.url, { schema })).take()).toEqual([3]);
    },
  );

  test("a dump whose head is omitted, because a server has recreated the tables", async ({
    scene,
  }) => {
    const schema = "headless";
    const leader = await scene.serve(postgres.url, { schema });
    await leader.take(3);
    const lease = ["lease", "acquire", "indexer", "--ttl", "60s", "--timeout", "60s"];
    expect(await runInProcess([...lease, "--endpoints", leader.address])).toMatchObject({
      code: 0,
    });
    const dump = await postgres.dump(schema);
    await postgres.sql(`drop schema ${schema} cascade`);
    await leader.expectStopped();
    await postgres.paste(dump.slice(dump.indexOf("CREATE SCHEMA"))); // as without --clean

    for (const command of [["doctor"], ["seq", "list"], ["recover", "--nothing-is-missing"]]) {
      const { code, stdout, stderr } = await runOn(schema, ...command);
      expect(code).not.toBe(0);
      expect(stdout + stderr).toContain("damaged");
    }
    await scene.recover(postgres.url, { schema, next: 3 });
    const store = await scene.add(openPostgres({ url: postgres.url, schema }));
    const { tables, faults } = await store.read();
    expect(faults).toEqual([]);
    const remainingMs = [...tables.leases()].map(({ expiresAtMs }) => expiresAtMs - tables.clock);
    expect(remainingMs).toContain(60_000); // the recovery adds a longer lease
    expect(await (await scene.serve(postgres.url, { schema })).take()).toEqual([3]);
  });

  test("a copy for staging, whose server never redirects clients to production", async ({
    scene,
  }) => {
    const production = await scene.serve(postgres.url, { schema: "production" });
    await production.take(3);
    await postgres.restore((await postgres.dump("production")).replaceAll("production", "staging"));

    const staging = await scene.serve(postgres.url, { schema: "staging", create: false });
    await staging.expectNoGrants();
    await staging.expectBlocked();
    expect(await production.take()).toEqual([3]);
  });

  test("a database that is replaced by an earlier clone of itself", async ({ scene }) => {
    await postgres.sql("create database live");
    const url = urlOf([postgres], { database: "live" });
    const grant = async (): Promise<number[]> => {
      const server = await scene.serve(url);
      return server.take(3).finally(() => server.close());
    };
    await grant();
    await postgres.sql("create database clone template live");
    expect(await grant()).toEqual([3, 4, 5]);
    await postgres.sql("drop database live");
    await postgres.sql("alter database clone rename to live");

    const next = await scene.expectBlocked(url);
    await scene.recover(url, { next: 6 });
    expect(await next.take()).toEqual([6]);
  });

  test("a point-in-time recovery", async ({ scene }) => {
    const schema = "recovered";
    const restored = await scene.add(
      postgres.copy({
        files: { "recovery.signal": "" },
        settings: {
          restore_command: `cp "${join(postgres.directory, "pg_wal")}/%f" %p`,
          recovery_target_name: "midway",
          recovery_target_action: "promote",
        },
      }),
    );
    const leader = await scene.serve(postgres.url, { schema });
    await backUpMidway(leader, () => postgres.sql("select pg_create_restore_point('midway')"));
    await leader.close();
    await restored.start();
    await restored.untilRow("select where not pg_is_in_recovery()");

    const next = await scene.expectBlocked(restored.url, { schema });
    await scene.recover(restored.url, { schema, next: 6 });
    expect(await next.take()).toEqual([6]);
  });

  test("a copy of the files, which only a standby's memory reveals", async ({ scene }) => {
    const schema = "copied";
    const leader = await scene.serve(postgres.url, { schema });
    const relay = await scene.add(Relay.to(postgres));
    const standby = await scene.serve(relay.url, { schema, leaseSeconds: 60 });
    const copy = await backUpMidway(leader, () => scene.add(postgres.copy()));
    // When the standby sends its second read from now, it has received the first.
    let reads = 0;
    relay.faultOf = (request) => {
      if (request.includes("beat")) reads += 1;
      return undefined;
    };
    await until("the standby has read the state", () => reads >= 2 || undefined);
    relay.partition();
    await leader.close();
    await copy.start();
    relay.reconnect(copy);
    await standby.expectStopped();

    const next = await scene.expectBlocked(copy.url, { schema });
    await scene.recover(copy.url, { schema, next: 6 });
    expect(await next.take()).toEqual([6]);
  });
});
