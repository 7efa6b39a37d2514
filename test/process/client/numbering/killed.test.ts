/** Orders on a real PostgreSQL, from two processes that are killed again and again. */
import { randomInt } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import {
  type AuditReport,
  type AuditRow,
  OracleClient,
  postgresTable,
} from "../../../../src/client/index.ts";
import { InvoiceTable } from "../../../support/client/invoice-table.ts";
import { PostgresServer } from "../../../support/postgres/postgres-server.ts";
import { OracleCluster } from "../../../support/processes/oracle-cluster.ts";
import { Processes } from "../../../support/processes/server-process.ts";
import { isMissing } from "../../../support/tools.ts";
import { until } from "../../../support/until.ts";

const script = fileURLToPath(
  new URL("../../../support/processes/programs/order-process.ts", import.meta.url),
);
const service = fileURLToPath(
  new URL("../../../support/processes/programs/numbering-service.ts", import.meta.url),
);
const KEYS = ["tenant-0", "tenant-1", "tenant-2"];
const seed = process.env["SEED"] ?? String(randomInt(2 ** 30));

/** There is no unique constraint on the numbers, so the database cannot hide a duplicate. */
const SCHEMA = `
  drop table if exists invoices; drop sequence if exists orders; create sequence orders;
  create table invoices (id text primary key, key text not null, cents int check (cents > 0),
    number bigint, created_at timestamptz not null default now())`;

const IS_ALONE = `select from pg_stat_activity where backend_type = 'client backend'
  having count(*) = 1`;

interface Outcome {
  readonly kills: number;
  readonly rejected: number;
  readonly rows: number;
  /** The granted numbers that are not on exactly one row. */
  readonly misplaced: readonly string[];
  readonly granted: number;
  readonly auditsDuring: readonly AuditReport[];
  readonly auditsAfter: readonly AuditReport[];
}

describe.skipIf(isMissing("postgres"))("orders from processes that are killed", () => {
  let postgres: PostgresServer;
  beforeAll(async () => {
    postgres = await PostgresServer.start();
  });
  afterAll(() => postgres.close());

  async function placeOrders(recipe: "numbering" | "naive", orders: number): Promise<Outcome> {
    const processes = new Processes();
    let isOver = false;
    onTestFinished(() => {
      isOver = true;
      return processes.end();
    });
    await postgres.sql(SCHEMA);
    const { address } = await processes.serve(processes.directory());
    const client = OracleClient.connect(address, { deadlineMs: 60_000 });
    onTestFinished(() => client.close());
    const read = (key: string): Promise<AuditRow[]> =>
      postgres.sql("select id, number from invoices where key = $1", [key]);
    const numbers = client.numbering({ table: new InvoiceTable().operations });
    const audit = () => Promise.all(KEYS.map((key) => numbers.audit(key, () => read(key))));

    let kills = 0;
    let rejected = 0;
    const keepRunning = async (): Promise<void> => {
      while (!isOver) {
        const args = [recipe, address, postgres.url, String(orders), seed];
        const { code, signal, stdout, stderr } = await processes.run(args, { script });
        rejected += stdout.split("rejected").length - 1;
        expect(stderr).not.toContain("TSO_");
        if (signal !== "SIGKILL") return expect(code, stderr).toBe(0);
        kills += 1;
      }
    };
    const auditsDuring: AuditReport[] = [];
    let isPlacing = true;
    await Promise.all([
      Promise.all([keepRunning(), keepRunning()]).finally(() => {
        isPlacing = false;
      }),
      (async () => {
        for (; isPlacing; await delay(250)) auditsDuring.push(...(await audit()));
      })(),
    ]);
    // The database may still be executing the last statements of a killed process.
    await postgres.untilRow(IS_ALONE);
    await keepRunning();

    const misplaced: string[] = [];
    let rows = 0;
    let granted = 0;
    for await (const { key, first, next } of client.listSeqs()) {
      const stored = (await read(key)).map(({ number }) => number);
      rows += stored.length;
      granted += Number(next - first);
      for (let number = first; number < next; number++) {
        if (stored.filter((each) => each === String(number)).length !== 1) {
          misplaced.push(`${key} ${number}`);
        }
      }
    }
    return { kills, rejected, rows, granted, misplaced, auditsDuring, auditsAfter: await audit() };
  }

  test("with numbering, every granted number is on exactly one row", async () => {
    const outcome = await placeOrders("numbering", 1_000);
    const again = `SEED=${seed}`;
    expect(outcome.misplaced, again).toEqual([]);
    expect(outcome.rows, again).toBe(outcome.granted);
    expect(
      outcome.auditsDuring.flatMap(({ problems }) => problems),
      again,
    ).toEqual([]);
    expect(outcome.auditsAfter).toMatchObject(KEYS.map(() => ({ status: "complete" })));
    // A kill also ends the other orders of that process, which may be fatal or invalid too.
    expect(outcome.kills, again).toBeGreaterThanOrEqual(5);
    expect(outcome.rejected, again).toBeGreaterThan(0);
    expect(outcome.rows, again).toBeGreaterThanOrEqual(1_000 - 10 - 16 * outcome.kills);
  });

  test("SQL finds no gap or duplicate after kills of the application, the leader and the database", async () => {
    await postgres.sql(`${SCHEMA}; alter table invoices add unique (key, number);
      create table answers (id text, number bigint)`);
    const processes = new Processes();
    const cluster = await OracleCluster.start();
    onTestFinished(async () => {
      await processes.end();
      await cluster.end();
    });
    const start = () =>
      processes.start([`${cluster.endpoints}`, postgres.url], { script: service });
    const awaitProgress = async (): Promise<void> => {
      const { count } = await postgres.untilRow("select count(*) + 50 as count from answers");
      await postgres.untilRow("select from answers having count(*) > $1", [count]);
    };
    await cluster.waitForCatchUp();
    const services = [start(), start()];
    for (const index of services.keys()) {
      await awaitProgress();
      const leader = await until("a node leads", () => cluster.leader());
      cluster.node(leader).mayEnd = true;
      cluster.signal(leader, "SIGKILL");
      await cluster.ended(leader);
      cluster.restart(leader);
      await awaitProgress();
      await postgres.crash();
      await postgres.start();
      await awaitProgress();
      await services[index]?.kill();
      services[index] = start();
    }
    await Promise.all(services.map((each) => each.kill()));
    await postgres.untilRow(IS_ALONE);

    const pool = new pg.Pool({ connectionString: postgres.url });
    const client = OracleClient.connect(cluster.endpoints, { deadlineMs: 60_000 });
    onTestFinished(async () => void (await Promise.all([client.close(), pool.end()])));
    // These rows turn a lost number at the end of a series into a gap.
    await pool.query("insert into invoices select key, key from unnest($1::text[]) key", [KEYS]);
    await client.numbering({ table: postgresTable({ pool, name: "invoices" }) }).sweep();
    const dense = await postgres.sql(`select key from invoices group by key
      having min(number) = 1 and max(number) = count(*) and count(distinct number) = count(*)`);
    expect(dense.map(({ key }) => key).sort()).toEqual(KEYS);
    const wrongAnswers = "select * from answers except select id, number from invoices";
    expect(await postgres.sql(wrongAnswers)).toEqual([]);
  });

  test("with a claim before the insert, there are gaps, and the audit names each one", async () => {
    const { misplaced, auditsAfter } = await placeOrders("naive", 300);
    expect(misplaced).not.toEqual([]);
    const named = auditsAfter.flatMap(({ problems }, index) =>
      problems.map((each) => each.type === "claim-without-row" && `${KEYS[index]} ${each.number}`),
    );
    expect(named.sort()).toEqual(misplaced.toSorted());
  });
});
