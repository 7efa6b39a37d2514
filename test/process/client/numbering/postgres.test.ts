/** `postgresTable` and the manual's procedures, on a real PostgreSQL. */
import { randomUUID } from "node:crypto";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { type KeyedRow, OracleClient, postgresTable } from "../../../../src/client/index.ts";
import { runInProcess } from "../../../support/in-process.ts";
import { findSamples, ROOT, readFile } from "../../../support/manual.ts";
import { addressOf, serve } from "../../../support/oracle/served.ts";
import {
  requestBinaryResults,
  setGlobalParsers,
} from "../../../support/postgres/global-settings.ts";
import { PostgresServer } from "../../../support/postgres/postgres-server.ts";
import { Processes } from "../../../support/processes/server-process.ts";
import { isMissing } from "../../../support/tools.ts";

const GUIDE = readFile("docs/guides/numbering.md");
const [SCHEMA, ADD_DRAFTS = ""] = [...GUIDE.matchAll(/```sql\n(.*?)```/gs)].map(([, text]) => text);
const POST = /`(UPDATE invoices\n.*?)`/s.exec(GUIDE)?.[1] ?? "";

describe.skipIf(isMissing("postgres"))("a table in PostgreSQL", () => {
  const processes = new Processes();
  let postgres: PostgresServer;
  let pool: pg.Pool;
  let served: Awaited<ReturnType<typeof serve>>;
  let client: OracleClient;
  beforeAll(async () => {
    postgres = await PostgresServer.start();
  });
  afterAll(() => postgres.close());
  beforeEach(async () => {
    await postgres.sql(`DROP TABLE IF EXISTS invoices; ${SCHEMA}`);
    pool = new pg.Pool({ connectionString: postgres.url, idleTimeoutMillis: 0 });
    pool.on("error", () => undefined);
    served = await serve({ startMs: Date.now() });
    client = OracleClient.connect(addressOf(served.server), { deadlineMs: 60_000 });
  });
  afterEach(async () => {
    await Promise.all([processes.end(), client.close(), pool.end()]);
    await served.close();
  });

  function numbering(options = {}) {
    const table = postgresTable({ pool, name: "invoices", ...options });
    return client.numbering({ table, first: 1n, onError: () => undefined });
  }

  async function insert(cents = 1) {
    const row = { id: randomUUID(), key: "k" };
    await pool.query("INSERT INTO invoices (id, key, cents) VALUES ($1, 'k', $2)", [row.id, cents]);
    return row;
  }

  /** `number` is an expression in `n`, which counts the rows from 1. */
  const insertMany = (count: number, number: string) =>
    postgres.sql(`INSERT INTO invoices (id, key, cents, number)
      SELECT gen_random_uuid(), 'k', 1, ${number} FROM generate_series(1, ${count}) n`);

  async function expectDense(count: number): Promise<void> {
    const found = await postgres.sql("SELECT number::int FROM invoices ORDER BY 1");
    expect(found).toEqual(Array.from({ length: count }, (_, index) => ({ number: index + 1 })));
  }

  test("names are quoted, and IDs and keys stay values", async () => {
    const name = `"Bill ing"."a""; DROP TABLE invoices; --"`;
    const row = { id: `x"},'\\`, key: "'); --" };
    await pool.query(`CREATE SCHEMA "Bill ing"; CREATE DOMAIN code AS varchar(20);
      CREATE TABLE ${name} ("order" code PRIMARY KEY, "$1" varchar(9), "N""o" numeric(12, 2),
        "createdAt" timestamp DEFAULT (now() AT TIME ZONE 'UTC'));
      CREATE UNIQUE INDEX ON ${name} ("N""o", "$1") WHERE "N""o" IS NOT NULL`);
    await pool.query(`INSERT INTO ${name} VALUES ($1, $2), ('b', $2), ('c', $2)`, [
      row.id,
      row.key,
    ]);
    const numbers = numbering({
      name: `Bill ing.a"; DROP TABLE invoices; --`,
      columns: { id: "order", key: "$1", number: `N"o`, createdAt: "createdAt" },
    });
    expect(await numbers.assign(row)).toBe(1n);
    expect(await numbers.sweep()).toEqual({ numbered: 2, failed: [] });
    expect(await numbers.audit(row.key)).toMatchObject({ status: "complete", verified: 3 });
  });

  test("a table may be partitioned, and have integers as IDs and keys", async () => {
    await pool.query(`CREATE TABLE parts (id bigint, key int, number int,
        created_at timestamptz DEFAULT now(), PRIMARY KEY (id, key), UNIQUE (key, number))
        PARTITION BY LIST (key);
      CREATE TABLE rest PARTITION OF parts DEFAULT; INSERT INTO parts VALUES (${2n ** 60n + 1n}, 7)`);
    expect(await numbering({ name: "parts" }).assign({ id: 2n ** 60n + 1n, key: "7" })).toBe(1n);
  });

  test.each([
    ["trims strings", () => setGlobalParsers((text) => text.trim())],
    ["replaces every value", () => setGlobalParsers(() => "changed")],
    ["requests binary results", requestBinaryResults],
  ])("IDs and keys are exact if the application's pg %s", async (_, configure) => {
    configure();
    await pool.query(`ALTER TABLE invoices ALTER id TYPE text;
      INSERT INTO invoices (id, key, cents) VALUES ('é ', 'k', 1), ('b', 'k ', 1), ('c', 'k', 1)`);
    await client.initSeq("k", 1n);
    await client.initSeq("k ", 1n);
    const numbers = numbering();
    expect(await numbers.sweep()).toEqual({ numbered: 3, failed: [] });
    expect(await numbers.assign({ id: "b", key: "k " })).toBe(1n);
    expect(await numbers.audit("k")).toMatchObject({ status: "complete", verified: 2 });
  });

  test.each([
    ["keeps", String, "a  "],
    ["trims", (text: string) => text.trim(), "a"],
  ])("an ID of char(n) is found if the application's pg %s its padding", async (_, parser, id) => {
    setGlobalParsers(parser);
    await pool.query(`ALTER TABLE invoices ALTER id TYPE char(3);
      INSERT INTO invoices (id, key, cents) VALUES ('a', 'k', 1)`);
    expect(await numbering().assign({ id, key: "k" })).toBe(1n);
  });

  const DROP = "DROP CONSTRAINT invoices_key_number_key";
  test.each([
    DROP,
    `${DROP}, ADD UNIQUE (cents, created_at, number)`,
    `${DROP}; CREATE INDEX ON invoices (key, number)`,
    `${DROP}; CREATE UNIQUE INDEX ON invoices (key, number) WHERE voided_at IS NULL`,
    "DROP CONSTRAINT invoices_pkey",
    "ALTER number SET DEFAULT 0",
    "SET UNLOGGED",
  ])("after %s, the table is refused until the printed statement has run", async (change) => {
    const row = await insert();
    await pool.query(`ALTER TABLE invoices ${change}`);
    const numbers = numbering();
    const error = await numbers.assign(row).catch((thrown) => thrown);
    expect(error.code).toBe("TSO_INVALID_OPTION");
    expect(await client.peekSeq("k")).toBeUndefined();
    await pool.query(error.message.split("Run: ")[1]);
    expect(await numbers.assign(row)).toBe(1n);
  });

  test.each([
    ["cents", '("key", "cents")'],
    ["(cents / 100)", '("key", an expression)'],
  ])("a unique index that also has %s calls for a generated key", async (further, named) => {
    await pool.query(`ALTER TABLE invoices ${DROP};
      CREATE UNIQUE INDEX ON invoices (key, ${further}, number)`);
    const error = await numbering()
      .assign(await insert())
      .catch((thrown) => thrown);
    expect(error.code).toBe("TSO_INVALID_OPTION");
    expect(error.message).toContain(named);
    expect(error.message).toContain("existing-table.md");
    expect(error.message).not.toContain("ADD UNIQUE");
    expect(await client.peekSeq("k")).toBeUndefined();
  });

  test.each([
    ["text", "TSO_INVALID_OPTION"],
    ["date", 1n],
    ["timestamptz", 1n],
  ])("a posted column of type %s gives %s", async (type, expected) => {
    await pool.query(`ALTER TABLE invoices ADD posted ${type} DEFAULT now()`);
    const assigned = numbering({ columns: { posted: "posted" } }).assign(await insert());
    expect(await assigned.catch(({ code }) => code)).toBe(expected);
  });

  test("a table with posted_at needs an option that says whether it has drafts", async () => {
    await pool.query("ALTER TABLE invoices ADD posted_at timestamptz");
    const row = await insert();
    await expect(numbering().assign(row)).rejects.toThrow(/^TSO_INVALID_OPTION.*columns.posted/);
    expect(await client.peekSeq("k")).toBeUndefined();
    expect(await numbering({ columns: { createdAt: "created_at" } }).assign(row)).toBe(1n);
  });

  const TENANT = "USING (key = 'k')";
  test.each([
    { name: "no_policy", policies: [], mayHide: true },
    { name: "tenant", policies: [TENANT], mayHide: true },
    { name: "other_role", policies: ["TO postgres USING (true)"], mayHide: true },
    { name: "only_updates", policies: ["FOR UPDATE USING (true)"], mayHide: true },
    { name: "restricted", policies: ["USING (true)", `AS RESTRICTIVE ${TENANT}`], mayHide: true },
    { name: "worker", policies: [TENANT, "TO worker USING (true)"], mayHide: false },
    { name: "everybody", policies: ["USING (true)"], mayHide: false },
    { name: "bypassing", policies: [TENANT], attribute: "BYPASSRLS", mayHide: false },
  ])("row security is refused if it may hide rows: $name", async (example) => {
    const { name, policies, attribute = "", mayHide } = example;
    await pool.query(`CREATE TABLE ${name} (LIKE invoices INCLUDING ALL);
      ALTER TABLE ${name} ENABLE ROW LEVEL SECURITY;
      CREATE ROLE ${name} ${attribute}; GRANT ALL ON ${name} TO ${name}`);
    for (const [index, policy] of policies.entries()) {
      await pool.query(`CREATE POLICY policy${index} ON ${name} ${policy}`);
    }
    await pool.query(`SET ROLE ${name}`); // The pool has opened only one connection.
    const swept = await numbering({ name })
      .sweep()
      .catch(({ code }) => code);
    expect(swept).toEqual(mayHide ? "TSO_INVALID_OPTION" : { numbered: 0, failed: [] });
  });

  test("mistaken options and settings are named", async () => {
    expect(() => numbering({ pool: new pg.Client() })).toThrow("pg.Pool");
    expect(() => numbering({ columns: { postedAt: "posted_at" } })).toThrow("postedAt");
    expect(() => numbering({ posted: "posted_at" })).toThrow("posted");
    expect(() => numbering({ name: "x".repeat(64) })).toThrow("63");
    const sweep = (options: object) => expect(numbering(options).sweep()).rejects;
    await sweep({ name: "Invoices" }).toThrow('no table "Invoices"');
    await sweep({ columns: { key: "series" } }).toThrow("columns.key");
    await sweep({ columns: { createdAt: "cents" } }).toThrow("bigint");
    await sweep({ columns: { posted: "cents" } }).toThrow("NOT NULL");
    await pool.query("SET synchronous_commit = off"); // The pool has opened only one connection.
    await sweep({}).toThrow("synchronous_commit");
  });

  test("a transaction that was begun on the pool takes no number", async () => {
    await pool.query("BEGIN");
    await expect(numbering().assign(await insert())).rejects.toThrow("after the commit");
    expect(await numbering().sweep()).toEqual({ numbered: 0, failed: [] });
  });

  test("a malformed ID, a rejected row and a locked row do not fail their batch", async () => {
    await pool.query("ALTER TABLE invoices ADD CHECK (cents <> 13 OR number IS NULL)");
    const numbers = numbering();
    const assignAll = (rows: KeyedRow[]) =>
      Promise.all(
        rows.map((row) =>
          numbers.assign(row).then(
            () => "ok",
            (error) => (error.cause ?? error).code,
          ),
        ),
      );
    expect(await assignAll([{ id: "7", key: "k" }, await insert()])).toEqual(["22P02", "ok"]);
    expect(await assignAll([await insert(13), await insert()])).toEqual(["23514", "ok"]);

    const locked = await insert();
    const editor = await pool.connect();
    try {
      await editor.query(`BEGIN; UPDATE invoices SET cents = 2 WHERE id = '${locked.id}'`);
      expect(await assignAll([locked, await insert()])).toEqual(["55P03", "ok"]);
      await editor.query("UPDATE invoices SET cents = 2; COMMIT");
    } finally {
      editor.release(true);
    }
    expect(await numbers.sweep()).toEqual({ numbered: 2, failed: [] });
    await expectDense(5);
  });

  test("several sweepers clear one backlog without a deadlock", async () => {
    await insertMany(2_500, "NULL");
    const reports = await Promise.all([1, 2, 3].map(() => numbering().sweep()));
    expect(reports.flatMap(({ failed }) => failed)).toEqual([]);
    expect(postgres.log).not.toContain("deadlock");
    await expectDense(2_500);
  });

  test("a draft is numbered once it is posted, from when it counts as pending", async () => {
    await pool.query(ADD_DRAFTS);
    const draft = await insert();
    // No claim can have this date.
    await pool.query("UPDATE invoices SET created_at = '1960-01-01'");
    const numbers = numbering({ columns: { posted: "posted_at" } });
    await expect(numbers.assign(draft)).rejects.toThrow("draft");
    expect(await numbers.sweep()).toEqual({ numbered: 0, failed: [] });
    expect(await numbers.audit("k")).toMatchObject({ status: "complete" });
    await pool.query(POST, [draft.id]);
    const { rows } = await pool.query("SELECT id, key FROM invoices");
    expect(await numbers.assign(rows[0])).toBe(1n);
  });

  test("a row whose number is taken names the repair, which makes the series dense", async () => {
    const numbers = numbering();
    await numbers.assign(await insert());
    await insertMany(29, "n + 1");
    const stuck = await insert();
    const message = expect.stringContaining("numbered-rows.md#repair-a-series");
    await expect(numbers.assign(stuck)).rejects.toMatchObject({ code: "TSO_STORAGE", message });
    const later = numbers.assign(await insert());
    await expect(later).rejects.toMatchObject({ code: "TSO_SEQUENCE_IN_USE", message });

    const next = ["seq", "next", "k", "--timeout", "60s", "--endpoint", addressOf(served.server)];
    await runInProcess([...next, "--count", "28"]);
    expect((await numbers.audit("k")).pending).toContainEqual({ id: stuck.id, claimed: 2n });
    const { stdout } = await runInProcess(next);
    await pool.query("UPDATE invoices SET number = $1 WHERE id = $2", [stdout, stuck.id]);

    expect(await numbers.sweep()).toEqual({ numbered: 1, failed: [] });
    expect(await numbers.assign(stuck)).toBe(31n);
    await expectDense(32);
    const { problems } = await numbers.audit("k");
    expect(problems.map(({ type }) => type).sort()).toEqual(["not-granted", "wrong-number"]);
  });

  test("the guide's program numbers a row, and as a service survives a restart", async () => {
    const folder = processes.directory();
    mkdirSync(join(folder, "node_modules"));
    symlinkSync(ROOT, join(folder, "node_modules/tsoracle"));
    symlinkSync(join(ROOT, "node_modules/pg"), join(folder, "node_modules/pg"));
    const start = (source: string) => {
      const file = join(folder, "invoices.mjs");
      writeFileSync(file, source.replace(/127\.0\.0\.1:50551[^"]*/, addressOf(served.server)));
      const env = { DATABASE_URL: postgres.url };
      return processes.start([file], { program: process.execPath, env });
    };
    const { source } = findSamples(GUIDE)[0] ?? expect.fail("the guide has a program");
    expect(await start(source).ended).toMatchObject({ code: 0, stdout: "invoice 1\n" });

    // The application holds every connection of its pool while it calls assign.
    const busy = source.replace(
      /^console\.log.*/m,
      `const held = await Promise.all(Array.from({ length: db.options.max }, () => db.connect()));
      $&
      for (const connection of held) connection.release();`,
    );
    expect(await start(busy).ended).toMatchObject({ code: 0, stdout: "invoice 2\n" });

    const service = start(source.replace(/await sweeper\.stop.*/s, ""));
    await service.until("it has numbered a row", () => service.stdout || undefined);
    await postgres.restart();
    await insertMany(1, "NULL");
    await postgres.untilRow("SELECT FROM invoices WHERE key = 'k' AND number = 1");
    expect(service.isOver).toBe(false);
  });
});
