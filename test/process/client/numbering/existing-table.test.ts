/** Follows "Number an existing table" with the page's own SQL, while documents are being issued. */
import { randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import {
  type KeyedRow,
  type Numbering,
  OracleClient,
  postgresTable,
} from "../../../../src/client/index.ts";
import { runInProcess } from "../../../support/in-process.ts";
import { findCommands, readFile } from "../../../support/manual.ts";
import { addressOf, serve } from "../../../support/oracle/served.ts";
import { PostgresServer, urlOf } from "../../../support/postgres/postgres-server.ts";
import { Processes } from "../../../support/processes/server-process.ts";
import { isMissing } from "../../../support/tools.ts";

const PAGE = readFile("docs/guides/existing-table.md");

interface DocumentType {
  readonly name: string;
  /** The page with the replacements that it asks a reader to make for this table. */
  readonly page: string;
  /** What the old code prints, as an expression in `fiscal_year` and `n`. */
  readonly printed: string;
  /** The `invoice_no` of a draft. */
  readonly placeholder: string;
  /** The year of a row's series, which is constant if the numbers continue across years. */
  readonly period: string;
}

const YEAR_AND_DIGITS = "fiscal_year || '-' || repeat('0', 4 - length(n::text)) || n";
/** What the page says to copy from an integer column in which 0 means that a row has no number. */
const WITHOUT_ZERO = /`(nullif\(.*?\))`/.exec(PAGE)?.[1] ?? "NEW.invoice_no";
const TYPES: readonly DocumentType[] = [
  {
    name: "invoices",
    page: PAGE,
    printed: `'INV-' || ${YEAR_AND_DIGITS}`,
    placeholder: "NULL",
    period: "fiscal_year",
  },
  {
    name: "credit_notes",
    page: PAGE.replaceAll("invoices", "credit_notes")
      .replaceAll("INV-", "CN-")
      .replace(/invoice_no +text/, "$& NOT NULL"),
    printed: `'CN-' || ${YEAR_AND_DIGITS}`,
    placeholder: "'DRAFT-' || gen_random_uuid()",
    period: "fiscal_year",
  },
  {
    name: "receipts",
    page: adaptToIntegers("receipts", "NEW.invoice_no"),
    printed: "n",
    placeholder: "NULL",
    period: "0::integer",
  },
  {
    name: "statements",
    page: adaptToIntegers("statements", WITHOUT_ZERO).replace(/,\s+UNIQUE \(company_id.*/, ""),
    printed: "n",
    placeholder: "0",
    period: "0::integer",
  },
];

/** This company's series start at `HIGH_START`, so that numbering outgrows the four digits. */
const LARGE_COMPANY = 9;
const HIGH_START = 9_999;

const processes = new Processes();
let postgres: PostgresServer;
let db: pg.Pool;
let pool: pg.Pool;
let served: Awaited<ReturnType<typeof serve>>;
let client: OracleClient;

describe.skipIf(isMissing("postgres"))("an existing table", () => {
  beforeAll(async () => {
    postgres = await PostgresServer.start();
    db = new pg.Pool({ connectionString: postgres.url });
    pool = new pg.Pool({ connectionString: urlOf([postgres], { user: "numbering" }) });
    for (const each of [db, pool]) each.on("error", () => undefined);
    served = await serve({ startMs: Date.now() });
    client = OracleClient.connect(addressOf(served.server), { deadlineMs: 60_000 });
    await runBlock(PAGE, "CREATE ROLE");
    await db.query(`CREATE TABLE counters (series text PRIMARY KEY, n integer);
      CREATE TABLE answers (id uuid, n bigint)`);
  });
  afterAll(async () => {
    await Promise.all([processes.end(), client.close(), db.end(), pool.end()]);
    await Promise.all([served.close(), postgres.close()]);
  });

  // The tables have the same companies and years, and share the oracle.
  test.each(TYPES)("$name are adopted, and change their keys, under traffic", async (type) => {
    await runBlock(type.page, "CREATE TABLE");
    const billing = new Billing(type);
    await adopt(billing);
    await changeKeys(billing);
    expect(await findFaults(type)).toEqual([]);
    for (const { key } of (await db.query(`SELECT DISTINCT key FROM ${type.name}`)).rows) {
      expect(await billing.numbers.audit(key)).toMatchObject({ status: "complete" });
    }
  });

  test("tenants with separate tables keep separate series", async () => {
    const prefix = /`('invoices\/acme\/')`/.exec(PAGE)?.[1] ?? "'invoices/'";
    const tenants = [];
    for (const [name, count] of [
      ["north", 2],
      ["south", 5],
    ] as const) {
      const page = PAGE.replaceAll(/invoices(?!\/)/g, name).replace(
        "'invoices/'",
        prefix.replace("acme", name),
      );
      const billing = new Billing({ ...(TYPES[0] ?? expect.fail()), name, page });
      await runBlock(page, "CREATE TABLE");
      for (let n = 0; n < count; n++) await billing.issueWithCounter(await billing.draft(7));
      for (const step of ["ADD number", "CREATE FUNCTION", "DROP TRIGGER"]) {
        await runBlock(page, step);
      }
      await continueSeries(page);
      await runBlock(page, "GRANT");
      tenants.push(billing);
    }
    for (const billing of [...tenants, ...tenants]) await billing.issue(await billing.draft(7));
    for (const { type } of tenants) expect(await findFaults(type)).toEqual([]);
  });

  test("old code that sorts to find its last number continues after the new code's first row", async () => {
    const page = adaptToIntegers("vouchers", "NEW.invoice_no");
    const billing = new Billing({ ...(TYPES[2] ?? expect.fail()), name: "vouchers", page });
    for (const step of ["CREATE TABLE", "ADD number", "CREATE FUNCTION"]) {
      await runBlock(page, step);
    }
    await billing.issueWithCounter(await billing.draft(1));
    await billing.post(await billing.draft(1));
    const [, order, nulls] = /`(ORDER BY .*?)`, first deploy it with `(.*?)`/.exec(page) ?? [];
    const last = await postgres.sql(`SELECT invoice_no FROM vouchers ${order} ${nulls} LIMIT 1`);
    expect(last).toEqual([{ invoice_no: 1 }]);
  });

  test("a key that the application writes is changed, and the old one is rejected", async () => {
    const page = PAGE.replaceAll("invoices", "orders")
      .replaceAll(" OR posted_at IS NULL", "")
      .replaceAll("posted_at", "created_at");
    const guide = readFile("docs/guides/numbering.md").replaceAll("invoices", "orders");
    await runBlock(guide, "CREATE TABLE");
    await runBlock(page, "GRANT");
    const numbers = client.numbering({ table: postgresTable({ pool, name: "orders" }), first: 1n });
    const issue = async (key: string) => {
      const id = randomUUID();
      await db.query("INSERT INTO orders (id, key, cents) VALUES ($1, $2, 1)", [id, key]);
      return numbers.assign({ id, key });
    };
    expect(await issue("acme")).toBe(1n);
    for (const step of ["NOT VALID", "SET key"]) await runBlock(page, step);
    await continueSeries(page);
    await runBlock(page, "GRANT");
    await expect(issue("acme")).rejects.toThrow("check constraint");
    expect(await issue("orders/acme")).toBe(2n);
  });
});

/** Returns the page for a table whose integers continue across years, and are copied by `parsed`. */
function adaptToIntegers(name: string, parsed: string): string {
  return PAGE.replaceAll("invoices", name)
    .replaceAll(" || '/' || fiscal_year::text", "")
    .replace(/invoice_no +text/, "invoice_no integer")
    .replace(/NEW.number := .*/, `NEW.number := ${parsed};`)
    .replace(/substring\(invoice_no .*\)/, parsed.replace("NEW.", ""))
    .replace(/NEW.invoice_no := .*/, "NEW.invoice_no := NEW.number;");
}

async function adopt(billing: Billing): Promise<void> {
  const { page } = billing.type;
  const oldDraft = await billing.draft(LARGE_COMPANY);
  await billing.draft(1); // This draft is never posted.
  await billing.issueWithCounter(await billing.draft(LARGE_COMPANY));
  const oldRelease = startTraffic(billing, (id) => billing.issueWithCounter(id));
  for (const step of ["ADD number", "CREATE FUNCTION"]) {
    await oldRelease.progress();
    await runBlock(page, step);
  }
  expect(await runBlock(page, "SELECT id, invoice_no")).toEqual([]);

  const sweeper = billing.numbers.sweepEvery(50);
  const newRelease = startTraffic(billing, (id) => billing.issue(id), /permission denied/);
  // A series begins while both releases run, and the new release is the first to use it.
  await expect(billing.issue(await billing.draft(3))).rejects.toThrow("permission denied");
  await billing.issueWithCounter(await billing.draft(3));
  await Promise.all([oldRelease.progress(), newRelease.progress()]);
  await oldRelease.stop();

  await runBlock(page, "DROP TRIGGER");
  await expect(billing.issueWithCounter(oldDraft)).rejects.toThrow("numbered_by_tsoracle");
  await expect(billing.numberDraft(oldDraft)).rejects.toThrow("numbered_by_tsoracle");
  await continueSeries(page);
  const postedBefore = [...billing.posted];
  const preview = await runBlock(page, "AS pending");
  expect(preview.map(({ id }) => id)).toEqual(expect.arrayContaining(postedBefore));
  for (const row of preview) expect(row).toMatchObject({ status: "issued", invoice_no: null });
  await runBlock(page, "GRANT");
  const withoutPosted = postgresTable({ pool, name: billing.type.name });
  await expect(client.numbering({ table: withoutPosted }).sweep()).rejects.toThrow(
    "columns.posted",
  );
  await billing.issue(oldDraft);
  await newRelease.progress();
  await Promise.all([newRelease.stop(), sweeper.stop()]);
}

async function changeKeys(billing: Billing): Promise<void> {
  const { page } = billing.type;
  const refusals = /posting_paused|permission denied|pass the stored key/;
  const traffic = startTraffic(billing, (id) => billing.issue(id), refusals);
  // A process stalls between its grant and its update, and a later number is stored.
  const stalled = await billing.post(await billing.draft(1));
  const { start } = await client.getSeq(stalled.key, 1, { claim: stalled.id });
  await billing.issue(await billing.draft(1));

  await runBlock(page, "NOT VALID");
  await expect(runBlock(page, "DROP key")).rejects.toThrow("posting_paused");
  await billing.numbers.sweep();
  const sweeper = billing.numbers.sweepEvery(50);
  await runBlock(page, "DROP key");
  await traffic.progress();
  await expect(billing.issue(await billing.draft(4))).rejects.toThrow("permission denied");
  await continueSeries(page);
  await runBlock(page, "GRANT");
  expect(await billing.numbers.assign(await billing.post(stalled.id))).toBe(start);
  await traffic.progress();
  await Promise.all([traffic.stop(), sweeper.stop()]);
  await billing.numbers.sweep();
}

/** Identifies a series by the original columns, so that a wrong key cannot hide a fault. */
function findFaults({ name, printed, period }: DocumentType): Promise<unknown[]> {
  return postgres.sql(`
    WITH issued AS (
      SELECT *, row_number() OVER (PARTITION BY company_id, ${period} ORDER BY number)
        + CASE company_id WHEN ${LARGE_COMPANY} THEN ${HIGH_START - 1} ELSE 0 END AS n
      FROM ${name} WHERE status <> 'draft')
    SELECT 'gap or duplicate' AS fault, key, number FROM issued WHERE number IS DISTINCT FROM n
    UNION ALL SELECT 'misprinted', key, number FROM issued
      WHERE invoice_no IS DISTINCT FROM ${printed}
    UNION ALL SELECT 'renumbered', key, number FROM ${name} JOIN answers USING (id)
      WHERE number IS DISTINCT FROM n
    UNION ALL SELECT 'numbered draft', key, number FROM ${name}
      WHERE status = 'draft' AND number IS NOT NULL`);
}

/** The old and the new release of an application. Both record their results in `answers`. */
class Billing {
  readonly type: DocumentType;
  readonly numbers: Numbering;
  /** The IDs that the new release has posted. */
  readonly posted: string[] = [];

  constructor(type: DocumentType) {
    this.type = type;
    const table = postgresTable({ pool, name: type.name, columns: { posted: "posted_at" } });
    this.numbers = client.numbering({ table, first: 1n, onError: () => undefined });
  }

  async draft(company: number, year = 2026): Promise<string> {
    const { name, placeholder } = this.type;
    const id = randomUUID();
    const insert = `INSERT INTO ${name} VALUES ($1, $2, $3, 'draft', ${placeholder})`;
    await db.query(insert, [id, company, year]);
    return id;
  }

  async issueWithCounter(id: string): Promise<void> {
    const { name, printed, period } = this.type;
    await db.query(
      `WITH counter AS (
         INSERT INTO counters SELECT concat_ws('/', '${name}', company_id, ${period}),
           CASE company_id WHEN ${LARGE_COMPANY} THEN ${HIGH_START} ELSE 1 END
         FROM ${name} WHERE id = $1
         ON CONFLICT (series) DO UPDATE SET n = counters.n + 1 RETURNING n),
       answer AS (INSERT INTO answers SELECT $1, n FROM counter)
       UPDATE ${name} SET status = 'issued', invoice_no = ${printed} FROM counter WHERE id = $1`,
      [id],
    );
  }

  /** Acts like an old release that numbers a draft when it is saved. */
  async numberDraft(id: string): Promise<void> {
    const { name, printed } = this.type;
    const update = `UPDATE ${name} SET invoice_no = ${printed} FROM (SELECT 77 AS n) AS counter`;
    await db.query(`${update} WHERE id = $1`, [id]);
  }

  async post(id: string): Promise<KeyedRow<string>> {
    const { name, page } = this.type;
    await db.query(/`(UPDATE \w+ SET status.*?)`/s.exec(page)?.[1] ?? expect.fail(), [id]);
    this.posted.push(id);
    return (await db.query(`SELECT id, key FROM ${name} WHERE id = $1`, [id])).rows[0];
  }

  async issue(id: string): Promise<void> {
    const number = await this.numbers.assign(await this.post(id));
    await db.query("INSERT INTO answers VALUES ($1, $2)", [id, number]);
  }
}

/** Issues documents of two companies and years. Only errors that match `expected` may occur. */
function startTraffic(billing: Billing, issue: (id: string) => Promise<void>, expected?: RegExp) {
  const unexpected: unknown[] = [];
  let calls = 0;
  let isStopped = false;
  const callers = [1, 1, 2].map(async (company) => {
    while (!isStopped) {
      try {
        await issue(await billing.draft(company, 2026 + (calls % 2)));
      } catch (error) {
        if (!expected?.test(String(error))) unexpected.push(error);
      }
      calls += 1;
    }
  });
  const stop = async (): Promise<void> => {
    isStopped = true;
    await Promise.all(callers);
    expect(unexpected).toEqual([]);
  };
  onTestFinished(stop);
  const progress = async (): Promise<void> => {
    await expect.poll(() => calls).toBeGreaterThan(calls + 12);
  };
  return { progress, stop };
}

/** Runs the SQL block that contains `text`. */
function runBlock(page: string, text: string): Promise<Record<string, unknown>[]> {
  const blocks = [...page.matchAll(/```sql\n(.*?)```/gs)].map(([, sql = ""]) => sql);
  return postgres.sql(
    blocks.find((sql) => sql.includes(text)) ?? expect.fail(`no block has ${text}`),
  );
}

async function continueSeries(page: string): Promise<void> {
  const query = /--csv -c "(.*?)"/.exec(page)?.[1] ?? expect.fail("the page exports a list");
  const lines = (await postgres.sql(query)).map(({ key, last }) => `${key},${last}\n`);
  const cwd = processes.directory();
  writeFileSync(join(cwd, "series.csv"), `key,last\n${lines.join("")}`);
  const command = findCommands(page).find((line) => line.startsWith("tsoracle seq init")) ?? "";
  const args = [...command.split(" ").slice(1), "--timeout", "60s"];
  const env = { TSORACLE_ENDPOINTS: addressOf(served.server) };
  const { code, stderr } = await runInProcess(args, { cwd, env });
  expect(code, stderr).toBe(0);
}
