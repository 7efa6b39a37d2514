/**
 * Keeps a copy of the invoices in PostgreSQL. Every transaction moves the stored cursor together
 * with the rows, and only from the value that this consumer expects. Any number of consumers can
 * therefore run, and be killed at any point, without skipping or repeating a change.
 *
 * Only the result of a whole change satisfies the ledger's rules, so constraints are deferred until
 * the commit. Rows are updated in place, because a deletion would affect the rows that refer to them.
 */
import { setTimeout } from "node:timers/promises";
import pg from "pg";
import { OracleError } from "tsoracle/app";
import type { Invoice, LedgerNode } from "./service.ts";

// The lock lets consumers start concurrently. A table `invoices` without a cursor belongs to another
// program, and must cause an error, because a scan would delete its rows.
const SCHEMA = `
  SELECT pg_advisory_xact_lock(hashtext('invoices_cursor'));
  DO $$ BEGIN
    IF to_regclass('invoices_cursor') IS NOT NULL THEN RETURN; END IF;
    CREATE TABLE invoices (
      tenant text, "order" text, customer text, cents bigint, year int, number bigint, paid boolean,
      PRIMARY KEY (tenant, "order"), UNIQUE (tenant, year, number) DEFERRABLE);
    CREATE TABLE invoices_cursor AS SELECT NULL::text AS cursor;
  END $$`;
const OR_UPDATE = `ON CONFLICT (tenant, "order") DO UPDATE SET (customer, cents, year, number, paid) =
  (excluded.customer, excluded.cents, excluded.year, excluded.number, excluded.paid)`;
const FROM_JSON = "SELECT * FROM json_populate_recordset(NULL::invoices, $1)";
const BATCH_ROWS = 1000;
const RETRY_MS = 1000;

type Cursor = string | undefined;

/** Runs until the signal is aborted. After any failure, it resumes from the stored cursor. */
export async function copyToPostgres(node: LedgerNode, url: string, signal: AbortSignal) {
  while (!signal.aborted) {
    const db = new pg.Client({
      connectionString: url,
      application_name: `invoicing-${node.status().node}`,
      connectionTimeoutMillis: 10_000,
      query_timeout: 60_000,
      idle_in_transaction_session_timeout: 10_000, // A frozen consumer must release the cursor.
    });
    const broken = new AbortController();
    db.on("error", (error) => broken.abort(error));
    try {
      await db.connect();
      await db.query(SCHEMA);
      await follow(node, db, AbortSignal.any([signal, broken.signal]));
    } catch (error) {
      if (!signal.aborted) console.error(`the copy to PostgreSQL will be retried: ${error}`);
    }
    await db.end(); // This rolls back an unfinished transaction.
    await setTimeout(RETRY_MS);
  }
}

/** Returns after a scan, or when another consumer is ahead. */
async function follow(node: LedgerNode, db: pg.Client, signal: AbortSignal): Promise<void> {
  const { rows } = await db.query("SELECT cursor FROM invoices_cursor");
  let cursor: Cursor = rows[0].cursor ?? undefined;
  if (cursor === undefined) return rescan(node, db, cursor, signal);
  try {
    for await (const change of node.changes("ledger", { after: cursor, signal })) {
      if (!(await beginMove(db, cursor, change.cursor))) return;
      for (const write of change.writes) {
        if (write.type === "set") {
          const rows = JSON.stringify([write.row]);
          await db.query(`INSERT INTO invoices ${FROM_JSON} ${OR_UPDATE}`, [rows]);
        } else {
          await db.query(`DELETE FROM invoices WHERE tenant = $1 AND "order" = $2`, write.key);
        }
      }
      await db.query("COMMIT");
      cursor = change.cursor;
    }
  } catch (error) {
    if (!(error instanceof OracleError && error.code === "TSO_CURSOR_LOST")) throw error;
    await rescan(node, db, cursor, signal);
  }
}

/** Replaces the copy in one transaction, so that reports see the old rows until it commits. */
async function rescan(node: LedgerNode, db: pg.Client, from: Cursor, signal: AbortSignal) {
  const scan = await node.scan("ledger", { signal });
  if (!(await beginMove(db, from, scan.cursor))) return;
  await db.query("CREATE TEMPORARY TABLE scanned (LIKE invoices) ON COMMIT DROP");
  const batch: Invoice[] = [];
  const flush = () =>
    db.query(`INSERT INTO scanned ${FROM_JSON}`, [JSON.stringify(batch.splice(0))]);
  for await (const [, invoice] of scan.entries("invoices")) {
    if (batch.push(invoice) === BATCH_ROWS) await flush();
  }
  await flush();
  await db.query(`
    DELETE FROM invoices AS old WHERE NOT EXISTS
      (SELECT FROM scanned WHERE (tenant, "order") = (old.tenant, old."order"));
    INSERT INTO invoices SELECT * FROM scanned ${OR_UPDATE}`);
  await db.query("COMMIT");
}

/** Begins a transaction that moves the cursor. Returns false if another consumer has moved it. */
async function beginMove(db: pg.Client, from: Cursor, to: Cursor): Promise<boolean> {
  await db.query("BEGIN; SET CONSTRAINTS ALL DEFERRED");
  const { rowCount } = await db.query(
    "UPDATE invoices_cursor SET cursor = $2 WHERE cursor IS NOT DISTINCT FROM $1",
    [from, to],
  );
  return rowCount === 1;
}
