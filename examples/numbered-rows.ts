/**
 * Gapless invoice numbers for rows in PostgreSQL. Some inserts are rejected, and some callers give
 * up after the commit. A sweep finishes those rows, and an audit checks the
 * result. Requires PostgreSQL's server programs (Debian's package `postgresql`).
 * `docs/guides/numbering.md` explains the pattern, and when a counter row is the better choice.
 *
 *     npx tsx examples/numbered-rows.ts
 */
import { randomUUID } from "node:crypto";
import pg from "pg";
import { memoryDriver } from "tsoracle";
import { OracleClient, postgresTable } from "tsoracle/client";
import { OracleServer } from "tsoracle/server";
import { startLocalPostgres } from "./local-postgres.ts";

const connectionString = (await startLocalPostgres()).url;
const db = new pg.Pool({ connectionString });
db.on("error", console.error); // Without a listener, a broken idle connection ends the process.
await db.query(`
  CREATE TABLE invoices (
    id         uuid PRIMARY KEY,
    key        text NOT NULL,
    cents      bigint NOT NULL CHECK (cents > 0),
    created_at timestamptz NOT NULL DEFAULT now(),
    number     bigint,
    UNIQUE (key, number)
  );
  CREATE INDEX ON invoices (created_at) WHERE number IS NULL`);

// This oracle is as temporary as the database. In production, use a durable server or a cluster.
const driver = memoryDriver();
const server = await OracleServer.start({ driver, listen: "127.0.0.1:0" });
const client = OracleClient.connect(server.address ?? "");

// With a separate pool, `assign` never waits for a connection that its caller holds.
const pool = new pg.Pool({ connectionString }).on("error", console.error);
const table = postgresTable({ pool, name: "invoices" });
const numbers = client.numbering({ table, first: 1n });

const key = "invoices/acme/2026";
const insert = "INSERT INTO invoices (id, key, cents) VALUES ($1, $2, $3)";

async function placeOrder(order: number): Promise<string> {
  const id = randomUUID();
  await db.query(insert, [id, key, order % 10 === 0 ? -1 : 1200]);
  if (order % 10 === 1) return "the caller gave up after the commit";
  await numbers.assign({ id, key });
  return "numbered";
}

async function audit(): Promise<void> {
  const { status, verified, pending, problems } = await numbers.audit(key);
  console.log(
    `audit: ${status}; ${verified} verified, ${pending.length} pending, ${problems.length} problems`,
  );
}

console.log("100 concurrent orders:");
const outcomes = await Promise.all(
  Array.from({ length: 100 }, (_, order) => placeOrder(order).catch((error) => error.message)),
);
for (const outcome of new Set(outcomes)) {
  console.log(`  ${outcomes.filter((each) => each === outcome).length}: ${outcome}`);
}
await audit();

// A service calls `numbers.sweepEvery(5_000)` when it starts instead.
console.log(`a sweep numbers ${(await numbers.sweep()).numbered} rows`);
await audit();

const transaction = await db.connect();
const uncommitted = { id: randomUUID(), key };
await transaction.query("BEGIN");
await transaction.query(insert, [uncommitted.id, key, 1200]);
await numbers.assign(uncommitted).catch(({ code }) => console.log(`before the commit: ${code}`));
await transaction.query("ROLLBACK");
transaction.release();

const { rows } = await db.query("SELECT count(*), min(number), max(number) FROM invoices");
console.log(`${rows[0].count} invoices have the numbers ${rows[0].min} to ${rows[0].max}`);
console.log(`the next number is ${(await client.peekSeq(key))?.next}`);

await Promise.all([client.close(), db.end(), pool.end()]);
await server.close();
await driver.close();
