/** A PostgreSQL log that changes its server, in a planned move or in a failover. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { marked } from "marked";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { embedMachines } from "../../../../src/app/index.ts";
import { encodeMarker } from "../../../../src/backends/host-log/record.ts";
import { createPostgresLog } from "../../../../src/backends/logs/postgres/index.ts";
import { openHostLog } from "../../../../src/index.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { ledger, readInvoices } from "../../../support/host-log/defined-ledger.ts";
import { readFile } from "../../../support/manual.ts";
import { LOG_SCHEMA } from "../../../support/postgres/log-schema.ts";
import { PgBouncer } from "../../../support/postgres/pgbouncer.ts";
import { PostgresServer } from "../../../support/postgres/postgres-server.ts";
import { nightlyOnly } from "../../../support/seeds.ts";
import { isMissing } from "../../../support/tools.ts";
import { FaultProxy } from "../../../support/wire/fault-proxy.ts";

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

async function openBackend(connection: string) {
  // A pooled connection outlives every wait of a test, unless the backend discards it.
  const backend = await createPostgresLog({ connection, deletesEntries: true, timeoutMs: 60_000 });
  onTestFinished(() => backend.close());
  return backend;
}

async function startNode(connection: string, init = false) {
  const { machine, start } = embedMachines({ ledger });
  const log = await openHostLog({ backend: await openBackend(connection), machine, node: 1, init });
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
