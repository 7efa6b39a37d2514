/**
 * Numbers a row of SQLite, in `invoices.db` of the current folder. It needs a running server.
 * README.md has the rules for a table's operations.
 *
 *     npx tsx examples/numbering-sqlite/main.ts
 */
import { DatabaseSync } from "node:sqlite";
import { type NumberingTable, OracleClient, type StoredRow } from "tsoracle/client";

const db = new DatabaseSync("invoices.db", { timeout: 5_000 });
db.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
  CREATE TABLE IF NOT EXISTS invoices (
    id TEXT PRIMARY KEY, key TEXT NOT NULL, number INTEGER,
    createdAt TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP, UNIQUE (key, number));
  CREATE INDEX IF NOT EXISTS pending ON invoices (createdAt) WHERE number IS NULL`);

// Numbering has a separate connection, which cannot see your uncommitted rows.
const separate = new DatabaseSync("invoices.db", { timeout: 5_000 });
const select = (rest: string, value: string | number) =>
  separate.prepare(`SELECT * FROM invoices WHERE ${rest}`).all(value) as unknown as StoredRow[];
const update = separate.prepare("UPDATE invoices SET number = ? WHERE id = ? AND number IS NULL");

const table: NumberingTable = {
  pending: (limit) => select("number IS NULL ORDER BY createdAt LIMIT ?", limit),
  read: (ids) => select("id IN (SELECT value FROM json_each(?))", JSON.stringify(ids)),
  store(rows) {
    separate.exec("BEGIN IMMEDIATE");
    try {
      for (const { id, number } of rows) update.run(number, id);
      separate.exec("COMMIT");
    } finally {
      if (separate.isTransaction) separate.exec("ROLLBACK");
    }
  },
  highest: (key) =>
    select("key = ? AND number >= 0 ORDER BY number DESC LIMIT 1", key)[0]?.number ?? null,
  list: (key) => select("key = ?", key),
};

const client = OracleClient.connect("127.0.0.1:50551");
const numbers = client.numbering({ table, first: 1n });
const sweeper = numbers.sweepEvery(5_000);

const row = { id: crypto.randomUUID(), key: "trial/invoices/shop/2026" };
db.prepare("INSERT INTO invoices (id, key) VALUES (?, ?)").run(row.id, row.key);
console.log(`invoice ${await numbers.assign(row)}, ${(await numbers.audit(row.key)).status}`);

await sweeper.stop();
await client.close();
