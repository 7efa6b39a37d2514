/**
 * Kills leaders and consumers of the invoicing example, and compares PostgreSQL with the ledger after
 * each round. It is a program, with the argument SEED, because the example cleans up on exit.
 */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import * as fc from "fast-check";
import pg from "pg";
import { poll, startCluster } from "../../examples/invoicing/cluster.ts";
import type { Invoice } from "../../examples/invoicing/service.ts";
import { startLocalPostgres } from "../../examples/local-postgres.ts";

const TENANTS = ["a", "ab"];
const CUSTOMERS = ["ada", "bob"];
const ORDERS = 20;

const { url } = await startLocalPostgres();
const { app, start, kill, list, findLeader } = await startCluster(url);
const { issue, pay, purge } = app.machines.ledger;
const db = new pg.Pool({ connectionString: url });
const select = async (sql: string) => (await db.query(sql)).rows.map((row) => row.value);
const byOrder = (rows: Invoice[]) => new Map(rows.map((row) => [row.order, row]));
const expected = new Map<string, Invoice>();
const lastNumbers = new Map<string, number>();

await poll("the schema", async () => {
  return (await select("SELECT to_regclass('invoices_cursor') AS value"))[0] ?? undefined;
});
// Overlapping consumers that repeated changes would still converge, so every move is recorded.
await db.query(`
  CREATE TABLE moves (value text);
  CREATE FUNCTION record_move() RETURNS trigger LANGUAGE plpgsql
    AS 'BEGIN INSERT INTO moves VALUES (NEW.cursor); RETURN NEW; END';
  CREATE TRIGGER record_move AFTER UPDATE ON invoices_cursor
    FOR EACH ROW EXECUTE FUNCTION record_move()`);

let orders = 0;
async function place(tenant: string, customer: string, fate: string): Promise<Invoice> {
  const ref = { tenant, order: `o${++orders}` };
  const invoice = await issue({ ...ref, customer, cents: 2 ** 40 + orders });
  if (fate !== "open") await pay(ref);
  if (fate === "purged") await purge(ref);
  else expected.set(invoice.order, { ...invoice, paid: fate === "paid" });
  return invoice;
}

async function compare(): Promise<void> {
  const lists = TENANTS.flatMap((tenant) => CUSTOMERS.map((customer) => list(tenant, customer)));
  const ledger = (await Promise.all(lists)).flat();
  assert.equal(ledger.length, expected.size);
  assert.deepEqual(byOrder(ledger), expected);
  // The feed is in order, so the copy must be complete as soon as it has this invoice.
  const last = await place("a", "ada", "open");
  checkNumbers([last]);
  const copy = await poll("the last invoice in PostgreSQL", async () => {
    const rows = byOrder(await select("SELECT to_json(invoices) AS value FROM invoices"));
    return isDeepStrictEqual(rows.get(last.order), last) ? rows : undefined;
  });
  assert.deepEqual(copy, expected);
  assert.deepEqual(await select("SELECT value FROM moves GROUP BY 1 HAVING count(*) > 1"), []);
}

function checkNumbers(invoices: Invoice[]): void {
  for (const { tenant, year, number } of invoices.toSorted((a, b) => a.number - b.number)) {
    assert.equal(number, (lastNumbers.get(`${tenant}/${year}`) ?? 0) + 1);
    lastNumbers.set(`${tenant}/${year}`, number);
  }
}

/** Kills the consumer that has moved the cursor, before it can write the rows. */
async function killConsumer(issueOne: () => Promise<unknown>): Promise<number> {
  const blocker = await db.connect();
  await blocker.query("BEGIN; LOCK TABLE invoices IN SHARE MODE");
  await issueOne();
  const waiting = `SELECT right(application_name, 1)::int AS value FROM pg_stat_activity
    WHERE wait_event = 'relation' AND application_name LIKE 'invoicing-%'`;
  const id = await poll("a blocked consumer", async () => (await select(waiting))[0]);
  await kill(id);
  await blocker.query("ROLLBACK");
  blocker.release();
  return id;
}

const seed = Number(process.argv[2]);
const order = fc.tuple(
  fc.constantFrom(...TENANTS),
  fc.constantFrom(...CUSTOMERS),
  fc.constantFrom("open", "paid", "purged"),
);
const kinds = ["leader", "leader", "consumer", "consumer", "restore"];
const faults = (
  await fc.sample(fc.shuffledSubarray(kinds, { minLength: 5 }), { seed, numRuns: 1 })
).flat();
const moments = await fc.sample(fc.nat(ORDERS - 1), { seed, numRuns: faults.length });
const plans = await fc.sample(order, { seed, numRuns: faults.length * ORDERS });

await compare();
// No later change rewrites this invoice, which would hide a consumer that had skipped it.
start(await killConsumer(async () => checkNumbers([await place("a", "bob", "open")])));
await compare();
for (const [round, fault] of faults.entries()) {
  const leader = await findLeader();
  const placing = plans.splice(0, ORDERS).map((plan) => place(...plan));
  await placing[moments[round] ?? 0];
  if (fault === "leader") {
    await kill(leader);
    start(leader);
  } else if (fault === "consumer") {
    const issueOne = async () => placing.push(place("ab", "bob", "open"));
    start(await killConsumer(issueOne));
  } else {
    // After a restore, the copy has a cursor and a row from a history that the ledger has lost.
    await db.query(`UPDATE invoices_cursor SET cursor = '000000000999999-00000000';
      INSERT INTO invoices VALUES ('a', 'lost'); DELETE FROM moves`);
  }
  checkNumbers(await Promise.all(placing));
  await compare();
  process.stdout.write(`${fault}\n`);
}

const first = { tenant: "a", order: "o1", customer: "ada" };
const invalid = { code: "TSO_INVALID_ARGUMENT" };
await assert.rejects(issue({ ...first, order: "free", cents: 0 }), invalid);
await assert.rejects(issue({ ...first, cents: 1 }), { code: "TSO_COMMAND_REFUSED" });
await assert.rejects(purge({ tenant: "a", order: "o1" }), { code: "TSO_COMMAND_REFUSED" });
await assert.rejects(pay({ tenant: "ab", order: "o1" }), /no such invoice/);
const lookup = { tenant: "a", customer: "ada", token: "soon" };
await assert.rejects(app.queries.ledger.invoicesOf(lookup), invalid);
await compare();
process.exit();
