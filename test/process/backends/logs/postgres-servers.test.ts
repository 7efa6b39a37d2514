/** A PostgreSQL log that changes its server, in a planned move or in a failover. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { marked } from "marked";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { embedMachines } from "../../../../src/app/index.ts";
import { encodeMarker } from "../../../../src/backends/host-log/record.ts";
import { createPostgresLog } from "../../../../src/backends/logs/postgres/index.ts";
import { type LogBackend, openHostLog, recoverHostLog } from "../../../../src/index.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { ledger, readInvoices } from "../../../support/host-log/defined-ledger.ts";
import { readFile } from "../../../support/manual.ts";
import { LOG_SCHEMA } from "../../../support/postgres/log-schema.ts";
import { PgBouncer } from "../../../support/postgres/pgbouncer.ts";
import { PostgresServer } from "../../../support/postgres/postgres-server.ts";
import { nightlyOnly } from "../../../support/seeds.ts";
import { isMissing } from "../../../support/tools.ts";
import { FaultProxy } from "../../../support/wire/fault-proxy.ts";

const FORKED = /TSO_STORAGE.*from 00000001 to 00000002/;

/** Returns the SQL of the guide's steps, in order. */
function readMoveSteps(): string[] {
  const sections = readFile("docs/guides/postgres-log.md").split(/^## /m);
  const section = sections.find((each) => each.startsWith("Move the log")) ?? expect.fail();
  const steps: string[] = [];
  void marked.walkTokens(marked.lexer(section), (token) => {
    if (token.type === "code") steps.push(token.text);
  });
  return steps;
}

async function openBackend(connection: string, snapshots = "snapshots") {
  // A pooled connection outlives every wait of a test, unless the backend discards it.
  const backend = await createPostgresLog({
    connection,
    snapshots,
    deletesEntries: true,
    timeoutMs: 60_000,
  });
  onTestFinished(() => backend.close());
  return backend;
}

async function startNode(connection: string, init = false) {
  return startOn(await openBackend(connection), init);
}

async function startOn(backend: LogBackend, init = false) {
  const { machine, start } = embedMachines({ ledger });
  const log = await openHostLog({ backend, machine, node: 1, init });
  await log.lead();
  const app = await start(log, { logger: silentLogger });
  onTestFinished(() => app.close());
  return { log, app, issue: app.machines.ledger.issue };
}

describe.skipIf(isMissing("postgres", "pgbouncer"))("with two PostgreSQL servers", () => {
  let template: PostgresServer;

  beforeAll(async () => {
    template = await PostgresServer.start({ settings: { wal_level: "logical" } });
    await template.sql(LOG_SCHEMA);
  }, 120_000);
  afterAll(() => template.close());

  async function startServer(): Promise<PostgresServer> {
    const server = await template.copy();
    onTestFinished(() => server.close());
    await server.start();
    return server;
  }

  /** Starts a node that has issued one invoice, through an address that can follow a failover. */
  async function startBehindProxy() {
    const old = await startServer();
    const proxy = await FaultProxy.start(old.address);
    onTestFinished(() => proxy.close());
    const connection = `postgres://postgres@${proxy.address}/postgres`;
    const node = await startNode(connection, true);
    await node.issue("a");
    const failOver = async (next: PostgresServer) => {
      await old.stop();
      await next.promote();
      proxy.open(next.address);
    };
    return { old, connection, node, failOver };
  }

  /** Starts a standby that has the present state, and receives no later commit. */
  async function startLaggingStandby(primary: PostgresServer): Promise<PostgresServer> {
    const standby = await primary.copy({ files: { "standby.signal": "" } });
    onTestFinished(() => standby.close());
    await standby.start();
    return standby;
  }

  test("a promoted replica that lacks an invoice refuses every start until a recovery", async () => {
    const { old, connection, node, failOver } = await startBehindProxy();
    await node.log.compact();
    const next = await startLaggingStandby(old);
    expect(await node.issue("b")).toBe(2n);
    await node.app.close();
    await failOver(next);

    const readTables = () => next.sql("TABLE events UNION ALL TABLE snapshots ORDER BY 1, 2");
    const before = await readTables();
    const backend = await openBackend(connection);
    await expect(startOn({ ...backend })).rejects.toThrow(FORKED);
    expect(await readTables()).toEqual(before);
    await backend.append(encodeMarker("bookmark", "writer"));
    await expect(startOn(backend)).rejects.toThrow(FORKED);

    await next.sql("CREATE TABLE snapshots_2 (LIKE snapshots INCLUDING ALL)");
    const recovered = await openBackend(connection, "snapshots_2");
    const { machine, oracle } = embedMachines({ ledger });
    const snapshot = (await backend.loadSnapshot()) ?? expect.fail();
    const sequences = { invoices: 3n };
    await recoverHostLog({ backend: recovered, machine, oracle, snapshot, sequences });
    expect(await (await startOn(recovered)).issue("c")).toBe(3n);
  });

  test("a log of 0.11.0 is guarded from its first start, also against a failover during one", async () => {
    const { old, connection, node, failOver } = await startBehindProxy();
    await node.app.close();
    await old.sql("DELETE FROM snapshots WHERE position < 0");
    await (await startNode(connection)).app.close();
    const next = await startLaggingStandby(old);
    const backend = await openBackend(connection);
    let failingOver: Promise<void> | undefined;
    const loadSnapshot = async () => {
      const snapshot = await backend.loadSnapshot();
      failingOver ??= failOver(next);
      return failingOver.then(() => snapshot);
    };
    await expect(startOn({ ...backend, loadSnapshot })).rejects.toThrow(FORKED);
  });

  /** Promotes an asynchronous replica that has every commit. */
  async function switchOver({ old, failOver }: Awaited<ReturnType<typeof startBehindProxy>>) {
    const next = await old.replica();
    onTestFinished(() => next.close());
    await next.catchUp(old);
    await failOver(next);
    return next;
  }

  test("after a switchover under a running leader, the next deploy starts", async () => {
    const started = await startBehindProxy();
    const next = await switchOver(started);
    const recorded = "SELECT FROM snapshots WHERE encode(bytes, 'escape') LIKE '%/00000002'";
    await expect.poll(() => next.sql(recorded), { timeout: 60_000 }).toHaveLength(1);
    await started.node.app.close();
    expect(await (await startNode(started.connection)).issue("b")).toBe(2n);
  });

  test("after a switchover without a running node, the refusal's SQL allows starts", async () => {
    const started = await startBehindProxy();
    await started.node.app.close();
    const next = await switchOver(started);
    const refusal = await startNode(started.connection).catch(String);
    expect(refusal).toMatch(FORKED);
    await next.sql(/DELETE .*/.exec(String(refusal))?.[0] ?? expect.fail());
    expect(await (await startNode(started.connection)).issue("b")).toBe(2n);
  });

  test("a leader that outlives the loss of an invoice stops, and allows no start", async () => {
    const { old, connection, node, failOver } = await startBehindProxy();
    const next = await startLaggingStandby(old);
    expect(await node.issue("b")).toBe(2n);
    await failOver(next);
    await expect(node.log.done).rejects.toMatchObject({ code: "TSO_STORAGE" });
    await expect(startNode(connection)).rejects.toMatchObject({ code: "TSO_STORAGE" });
  });

  test("a synchronous standby that was added under a running node can be promoted", async () => {
    const { old, connection, node, failOver } = await startBehindProxy();
    const next = await old.replica({ isSynchronous: true });
    onTestFinished(() => next.close());
    await node.issue("b");
    await expect.poll(() => next.sql("SELECT FROM snapshots WHERE position < 0")).toEqual([]);
    await node.app.close();
    await failOver(next);
    expect(await (await startNode(connection)).issue("c")).toBe(3n);
  });

  test("a log continues in another cluster, and under a role that cannot read the timeline", async () => {
    const { old, node } = await startBehindProxy();
    await node.app.close();
    await old.sql(`UPDATE snapshots SET bytes = '1/00000007' WHERE position < 0;
      CREATE ROLE billing LOGIN; GRANT SELECT, INSERT, DELETE ON events, snapshots TO billing`);
    const moved = await startNode(old.url);
    expect(await moved.issue("b")).toBe(2n);
    await moved.app.close();
    await old.sql("REVOKE EXECUTE ON FUNCTION pg_control_system, pg_walfile_name FROM PUBLIC");
    const restricted = await startNode(`postgres://billing@${old.address}/postgres`);
    await restricted.log.compact();
    expect(await restricted.issue("c")).toBe(3n);
  });

  test.each(["logical replication", ...nightlyOnly("pg_dump")])(
    "the guide moves a log with %s",
    async (tool) => {
      const [refuseEntries = "", summarise = "", allowEntries = ""] = readMoveSteps();
      const old = await startServer();
      const next = await startServer();
      if (tool === "logical replication") {
        await old.sql("CREATE PUBLICATION move FOR TABLE events, snapshots");
        await next.sql(`CREATE SUBSCRIPTION move CONNECTION '${old.url}' PUBLICATION move`);
      }
      const first = await startNode(old.url, true);
      await first.issue("a");
      await first.log.compact();
      await first.issue("b");
      await first.app.close();

      await old.sql(refuseEntries);
      if (tool === "pg_dump") await next.restore(await old.dump("public"));
      await expect.poll(() => next.sql(summarise)).toEqual(await old.sql(summarise));
      await next.sql("DROP SUBSCRIPTION IF EXISTS move");
      if (tool === "logical replication") {
        await expect(startNode(next.url)).rejects.toThrow(/received position 1,.*postgres-log\.md/);
      }
      await next.sql(allowEntries);

      const second = await startNode(next.url);
      await second.issue("c");
      expect(await readInvoices(second.app)).toEqual(["1 a", "2 b", "3 c"]);
      const forgotten = await openBackend(old.url);
      await expect(forgotten.append(new Uint8Array(1))).rejects.toThrow('"moved"');
    },
  );

  test.each(["directly", "through PgBouncer"])(
    "a demoted primary that is reached %s is named, and left for its successor",
    async (route) => {
      const findAddress = async (server: PostgresServer) => {
        if (route === "directly") return server.address;
        const pooler = await PgBouncer.start(server);
        onTestFinished(() => pooler.close());
        return pooler.address;
      };
      const old = await startServer();
      const next = await old.replica({ isSynchronous: true });
      onTestFinished(() => next.close());
      const proxy = await FaultProxy.start(await findAddress(old));
      onTestFinished(() => proxy.close());
      const connection = `postgres://postgres@${proxy.address}/postgres`;
      const node = await startNode(connection, true);
      await node.issue("a");
      // This backend never reads, so only its appends can discard a connection.
      const writer = await openBackend(connection);
      const append = () => writer.append(encodeMarker("bookmark", "writer")).then(Number, String);

      await old.stop();
      await next.promote();
      writeFileSync(join(old.directory, "standby.signal"), "");
      await old.start();
      await expect.poll(append).toMatch(/TSO_INVALID_OPTION.*is a standby/);

      // As after a change in DNS, the open connections still lead to the former primary.
      proxy.open(await findAddress(next));
      expect(await append()).toEqual(expect.any(Number));
      await expect.poll(() => readInvoices(node.app)).toEqual(["1 a"]);
      expect(await node.issue("b")).toBe(2n);
    },
  );
});
