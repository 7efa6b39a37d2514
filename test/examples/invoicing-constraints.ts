/**
 * Runs the invoicing example's copy under constraints, with commands that write several rows. It is
 * a program, because the temporary PostgreSQL server is removed on exit.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { defineMachine, startNode } from "tsoracle/app";
import { poll } from "../../examples/invoicing/cluster.ts";
import { copyToPostgres } from "../../examples/invoicing/reports.ts";
import { ledger as original } from "../../examples/invoicing/service.ts";
import { startLocalPostgres } from "../../examples/local-postgres.ts";

/** An order, its number, and the order to which it refers in the column `customer`. */
type Row = [order: string, number: number, parent: string];

const ledger = defineMachine({
  state: original.state,
  feed: { retentionBytes: 100_000 },
  commands: {
    put({ invoices }, rows: Row[]) {
      for (const [order, number, customer] of rows) {
        const invoice = { tenant: "t", order, customer, cents: 1, year: 2030, number, paid: false };
        invoices.set(["t", order], invoice);
      }
    },
  },
});

const { url } = await startLocalPostgres();
const directory = mkdtempSync(join(tmpdir(), "tsoracle-constraints-"));
process.on("exit", () => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }));
const node = await startNode({ directory, machines: { ledger }, init: true });
const { put } = node.machines.ledger;
const db = new pg.Pool({ connectionString: url });

async function expectCopy(expected: Row[]): Promise<void> {
  const { cursor } = await node.scan("ledger");
  await poll("the copy", async () => {
    const found = await db.query("SELECT 1 FROM invoices_cursor WHERE cursor = $1", [cursor]);
    return found.rows[0];
  });
  const text = `SELECT "order", number::int, customer FROM invoices ORDER BY 1`;
  assert.deepEqual((await db.query({ text, rowMode: "array" })).rows, expected);
  assert.equal((await db.query("SELECT FROM notes")).rowCount, 1, "no deletion has cascaded");
}

await put([["a", 1, "a"]]);

// The copy waits for as long as another program has a table with its name.
await db.query("CREATE TABLE invoices (id int)");
// biome-ignore lint/suspicious/noConsole: the example reports its failures there
const report = console.error;
const failure = await new Promise<string>((resolve) => {
  console.error = resolve;
  void copyToPostgres(node as never, url, new AbortController().signal);
});
assert.match(failure, /"invoices" already exists/);
await db.query("DROP TABLE invoices");
console.error = report;

await poll("the first scan", async () => {
  const { rows } = await db.query("SELECT to_regclass('invoices') AS name");
  return rows[0].name === null ? undefined : (await db.query("SELECT 1 FROM invoices")).rows[0];
});
await db.query(`
  ALTER TABLE invoices ADD FOREIGN KEY (tenant, customer) REFERENCES invoices DEFERRABLE;
  CREATE TABLE notes (tenant text, "order" text,
    FOREIGN KEY (tenant, "order") REFERENCES invoices ON DELETE CASCADE);
  INSERT INTO notes VALUES ('t', 'a')`);
await assert.rejects(db.query("INSERT INTO invoices VALUES ('t', 'x', 'a', 1, 2030, 1)"), /unique/);

// The first row takes the number of the second, and refers to the third.
const rows: Row[] = [
  ["b", 1, "c"],
  ["a", 2, "a"],
  ["c", 3, "a"],
];
await put(rows);
await expectCopy(rows.toSorted());
process.stdout.write("feed\n");

// After a restore, the copy can have other numbers, and rows that the ledger has lost.
await db.query(`
  UPDATE invoices_cursor SET cursor = '000000000999999-00000000';
  UPDATE invoices SET number = 4 - number;
  INSERT INTO invoices VALUES ('t', 'lost', 'a', 1, 2030, 4)`);
await put([["d", 4, "a"]]);
await expectCopy([...rows.toSorted(), ["d", 4, "a"]]);
process.stdout.write("scan\n");
process.exit();
