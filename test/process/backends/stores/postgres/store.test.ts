/** The store on one real PostgreSQL server: its rows, its first start, and a faulty network. */
import { createHash } from "node:crypto";
import { afterAll, beforeAll, describe, expect } from "vitest";
import { postgresStore } from "../../../../../src/backends/stores/postgres/index.ts";
import { storeDriver } from "../../../../../src/oracle/drivers/store.ts";
import type { OracleCommand } from "../../../../../src/oracle/rules/command.ts";
import { CLAIM_BYTES_MAX, LIMIT_RANGES } from "../../../../../src/oracle/rules/limits.ts";
import {
  DriverFixture,
  NOW,
  takeOverCommand,
} from "../../../../../src/testing/conformance/driver-fixture.ts";
import { connectTo, PostgresServer, urlOf } from "../../../../support/postgres/postgres-server.ts";
import { type Fault, Relay } from "../../../../support/postgres/relay.ts";
import { type Scene, test } from "../../../../support/postgres/scene.ts";
import { isMissing } from "../../../../support/tools.ts";
import { until } from "../../../../support/until.ts";

const CLAIM_SETTINGS = { maxClaims: 1_000, retentionMs: 0, maxSessions: 1_000 };

/** A driver whose leadership lasts however slow the machine is. Closing it resigns. */
async function open(scene: Scene, url: string, schema: string): Promise<DriverFixture> {
  const create = scene.takePermission(schema);
  const store = postgresStore({ url, schema, create, advertise: "127.0.0.1:1", leaseSeconds: 60 });
  const fixture = new DriverFixture({ driver: storeDriver(store) });
  await scene.add({ close: () => fixture.end() });
  return fixture;
}

/** Applies the fault to the next request that writes this sequence. */
function disturbOnce(relay: Relay, key: string, fault: Fault): void {
  relay.faultOf = (request) => {
    if (![key, Buffer.from(key).toString("hex")].some((text) => request.includes(text))) return;
    relay.faultOf = () => undefined;
    return fault;
  };
}

describe.skipIf(isMissing("postgres"))("a store on PostgreSQL", () => {
  let postgres: PostgresServer;

  beforeAll(async () => {
    // The WAL writer would soon flush an asynchronous commit.
    postgres = await PostgresServer.start({ settings: { wal_writer_delay: "10s" } });
  });
  afterAll(() => postgres.close());

  test("a crash loses nothing although the role has synchronous_commit = off", async ({
    scene,
  }) => {
    await postgres.sql(
      "create role hasty login superuser; alter role hasty set synchronous_commit = off",
    );
    const server = await scene.serve(urlOf([postgres], { user: "hasty" }), { schema: "hasty" });
    await server.take(20);
    await postgres.crash();
    await postgres.start();
    expect(await server.take()).toEqual([20]);
  });

  test("many servers create the schema simultaneously, and one of them leads", async ({
    scene,
  }) => {
    const options = { url: postgres.url, schema: "first", create: true, leaseSeconds: 60 };
    const stores = await Promise.all(
      Array.from({ length: 12 }, (_, at) =>
        scene.add(postgresStore({ ...options, advertise: `127.0.0.1:${at + 1}` })),
      ),
    );
    await Promise.all(stores.map((store) => store.check()));
    const roles = await Promise.all(
      stores.map(async (store) => {
        for await (const { role } of store.leadership()) if (role !== "unknown") return role;
        return "none";
      }),
    );
    expect(roles.sort()).toEqual([...Array(11).fill("follower"), "leader"]);
  });

  test("a new standby names an idle leader, also if it starts during an outage", async ({
    scene,
  }) => {
    const options = { schema: "idle", leaseSeconds: 60 };
    const leader = await scene.serve(postgres.url, options);
    const following = { role: "follower", leader: { endpoint: leader.address } };
    const standby = await scene.serve(postgres.url, options);
    expect(standby.leadership).toMatchObject(following);
    expect(await standby.take()).toEqual([0]);

    await postgres.stop();
    const late = await scene.serve(postgres.url, options).finally(() => postgres.start());
    expect(await late.take()).toEqual([1]);
    expect(late.leadership).toMatchObject(following);
  });

  test("a new server replaces a crashed leader without naming it", async ({ scene }) => {
    const schema = "crashed";
    await (await scene.serve(postgres.url, { schema })).close();
    await postgres.sql("update crashed.head set leader = '127.0.0.1:1'");
    const successor = await scene.serve(postgres.url, { schema });
    expect(successor.leadership.role).not.toBe("follower");
    expect(await successor.take()).toEqual([0]);
  });

  test("keys with U+0000, and the longest key with the longest claim, are kept", async ({
    scene,
  }) => {
    const maxKeyBytes = LIMIT_RANGES.maxKeyBytes.through;
    // PostgreSQL would compress a repetitive key before it checks the size of an index entry.
    const noise = (length: number): string =>
      createHash("shake256", { outputLength: length }).digest("base64").slice(0, length);
    const claims = [
      ["a\0b", "\0"],
      ["a\0c", "\\x00'"],
      [noise(maxKeyBytes), [...noise(CLAIM_BYTES_MAX)].reverse().join("")],
    ] as const;
    const requests = claims.map(
      ([key, name]) => ({ type: "claim", name, blocks: [{ key, count: 2 }] }) as const,
    );
    for (const _ of ["the first server", "its successor"]) {
      const fixture = await open(scene, postgres.url, "keys");
      const epoch = await fixture.leaderEpoch();
      const command = takeOverCommand(epoch);
      await fixture.applied("taken-over", {
        ...command,
        limits: { ...command.limits, maxKeyBytes },
      });
      const view = () => fixture.driver.view();
      if (view().sequenceCount === 0) {
        const settings = CLAIM_SETTINGS;
        await fixture.driver.submit({ type: "claim-settings", epoch, now: NOW, settings });
        await fixture.driver.submit({ type: "claim-blocks", requests });
      }
      for (const [key, name] of claims) {
        expect(view().sequence(key)?.next).toBe(2n);
        expect(view().claims?.claim(key, name)).toMatchObject({ first: 0n, count: 2 });
      }
      await fixture.end();
    }
  });

  test("a session's answers are deleted, also those that an earlier leader stored", async ({
    scene,
  }) => {
    const ids = Array.from({ length: 100 }, (_, at) => at + 1);
    const submitAll = ({ driver }: DriverFixture, command: (id: number) => OracleCommand) =>
      Promise.all(ids.map((id) => driver.submit(command(id))));
    const call = (serial: number, done: number) => (id: number) =>
      ({
        type: "claim-blocks",
        requests: [{ type: "session", blocks: [{ key: "a", count: 1 }], id, serial, done }],
      }) as const;
    const countRows = async (): Promise<number> =>
      (await postgres.sql("select from sessions.items where key like 'session/%'")).length;

    const first = await open(scene, postgres.url, "sessions");
    const epoch = await first.takeOver();
    await first.driver.submit({
      type: "claim-settings",
      epoch,
      now: NOW,
      settings: CLAIM_SETTINGS,
    });
    await submitAll(first, () => ({ type: "session-open", epoch, now: NOW }));
    for (const serial of [1, 2, 3]) await submitAll(first, call(serial, 0));
    expect(await countRows(), "a session and 3 answers").toBe(4 * ids.length);
    await submitAll(first, call(4, 2));
    expect(await countRows(), "a session and 2 answers").toBe(3 * ids.length);
    await first.end();

    const second = await open(scene, postgres.url, "sessions");
    const later = await second.takeOver();
    await submitAll(second, call(5, 4));
    expect(await countRows(), "a session and 1 answer").toBe(2 * ids.length);
    await submitAll(second, (id) => ({ type: "session-close", epoch: later, id }));
    expect(await countRows()).toBe(0);
  });

  test.for(["lose-answer", "withhold-answer"] as const)(
    "a commit is stored once, and reported, after the fault %s",
    async (type, { scene }) => {
      const relay = await scene.add(Relay.to(postgres));
      const fixture = await open(scene, relay.url, type);
      await fixture.takeOver();
      disturbOnce(relay, "orders", { type });
      expect(await fixture.grant("orders", 5)).toEqual([0n]);
      await until("the first copy is executed", () => relay.executed === 1 || undefined);
      expect(await fixture.grant("orders", 1)).toEqual([5n]);
    },
  );

  test("a copy of a commit that arrives after later commits changes nothing", async ({ scene }) => {
    const relay = await scene.add(Relay.to(postgres));
    const first = await open(scene, relay.url, "late");
    await first.takeOver();
    const delivery = Promise.withResolvers<void>();
    disturbOnce(relay, "orders", { type: "delay", until: delivery.promise });
    expect([await first.grant("orders", 5), await first.grant("orders", 5)]).toEqual([[0n], [5n]]);
    delivery.resolve();
    await until("the first copy is executed", () => relay.executed === 1 || undefined);
    await first.end();

    const second = await open(scene, postgres.url, "late");
    await second.takeOver();
    expect(await second.grant("orders", 1)).toEqual([10n]);
  });

  test("a leader that vanishes in mid-statement leaves no lock", async ({ scene }) => {
    const schema = `it's "$1" \\ $$ %`;
    const relay = await scene.add(Relay.to(postgres));
    const first = await scene.serve(relay.url, { schema });
    await first.take(3);
    disturbOnce(relay, "execute ", { type: "truncate" });
    await until("the leader is cut off", () => first.problem);
    expect(await (await scene.serve(postgres.url, { schema })).take()).toEqual([3]);
    relay.reconnect(); // or closing the first server waits for its writes to time out
  });

  test("a server that vanishes while it creates the tables leaves no lock", async ({ scene }) => {
    const schema = "half";
    const relay = await scene.add(Relay.to(postgres));
    disturbOnce(relay, "create table", { type: "truncate" });
    await scene.serve(relay.url, { schema });
    expect(await (await scene.serve(postgres.url, { schema, create: true })).take()).toEqual([0]);
  });

  test("a standby names the session that keeps it from taking over", async ({ scene }) => {
    const schema = "locked";
    await (await scene.serve(postgres.url, { schema })).close();
    await postgres.sql("update locked.head set leader = '127.0.0.1:1'");
    const holder = await connectTo(postgres);
    await scene.add({ close: () => holder.end() });
    await holder.query("begin; update locked.head set beat = beat + 1");
    const standby = await scene.serve(postgres.url, { schema });
    await postgres.sql(await until("it gives advice", () => standby.problem?.split("run: ")[1]));
    expect(await standby.take()).toEqual([0]);
  });

  test("a leader that cannot load the state makes way for a standby", async ({ scene }) => {
    const schema = "unloaded";
    const relay = await scene.add(Relay.to(postgres));
    relay.faultOf = (request) =>
      request.includes("order by key") ? { type: "lose-answer" } : undefined;
    const first = await scene.serve(relay.url, { schema, leaseSeconds: 2 });
    const second = await scene.serve(postgres.url, { schema, leaseSeconds: 60 });
    expect(await second.take()).toEqual([0]);
    await until("the first one follows", () => first.leadership.role === "follower" || undefined);
  });

  test("a sole leader that cannot write resigns, and resumes when it can", async ({ scene }) => {
    const server = await scene.serve(postgres.url, { schema: "sole" });
    await server.take(3);
    await postgres.sql("alter table sole.items add constraint refuse check (false) not valid");
    const call = server.take();
    await postgres.untilRow("select from sole.head where leader is null");
    await postgres.sql("alter table sole.items drop constraint refuse");
    expect(await call).toEqual([3]);
  });

  test("a leader that is cut off reports it, is replaced, and returns", async ({ scene }) => {
    const schema = "cut";
    const relay = await scene.add(Relay.to(postgres));
    const first = await scene.serve(relay.url, { schema });
    await first.take(3);
    relay.partition();
    expect(await until("the server reports it", () => first.problem)).toMatch(/respon/);
    await until("it no longer claims to serve", () => !first.isServing || undefined);

    const second = await scene.serve(postgres.url, { schema });
    expect(await second.take()).toEqual([3]);
    await first.expectNoGrants();
    await second.close();
    relay.reconnect();
    expect(await first.take()).toEqual([4]);
  });
});
