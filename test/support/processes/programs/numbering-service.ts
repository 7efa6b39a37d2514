/**
 * Inserts and numbers invoices until it is killed, and records what `assign` returned. Nothing
 * retries an order. Arguments: the oracle's endpoints and the database.
 */
import { randomInt, randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import pg from "pg";
import { OracleClient, postgresTable } from "../../../../src/client/index.ts";

const [endpoints = "", connectionString] = process.argv.slice(2);
const CALLERS = 8;
const PAUSE_AFTER_FAILURE_MS = 50;

const pool = new pg.Pool({ connectionString }).on("error", () => undefined);
const table = postgresTable({ pool, name: "invoices" });
const numbers = OracleClient.connect(endpoints).numbering({ table, first: 1n });
numbers.sweepEvery(200);

async function place(): Promise<void> {
  const row = { id: randomUUID(), key: `tenant-${randomInt(3)}` };
  await pool.query("INSERT INTO invoices (id, key) VALUES ($1, $2)", [row.id, row.key]);
  await pool.query("INSERT INTO answers VALUES ($1, $2)", [row.id, await numbers.assign(row)]);
}

async function call(): Promise<void> {
  for (;;) await place().catch(() => delay(PAUSE_AFTER_FAILURE_MS));
}

await Promise.all(Array.from({ length: CALLERS }, call));
