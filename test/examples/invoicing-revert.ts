/**
 * Deletes as many invoices as its argument says, sells ten more, and reverts the deletion while the
 * copy in PostgreSQL follows. It is a program, because the temporary PostgreSQL server is removed on
 * exit.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import pg from "pg";
import { defineMachine, startNode } from "tsoracle/app";
import { copyToPostgres } from "../../examples/invoicing/reports.ts";
import { ledger as original } from "../../examples/invoicing/service.ts";
import { startLocalPostgres } from "../../examples/local-postgres.ts";

/** The number of invoices, which must be a multiple of 1,000. */
const ROWS = Number(process.argv[2]);
const COPY_MS = 240_000;

const ledger = defineMachine({
  state: original.state,
  feed: { retentionBytes: 640 * ROWS },
  commands: {
    sell({ invoices }, count: number, tx) {
      for (let sold = 0; sold < count; sold++) {
        const number = Number(tx.nextNumber("invoices", { first: 1n }));
        const invoice = { tenant: "t", order: `o${number}`, customer: "ada", cents: number };
        invoices.set(["t", invoice.order], { ...invoice, year: 2030, number, paid: false });
      }
    },
    cleanUp({ invoices }) {
      for (const key of invoices.keys()) invoices.delete(key);
    },
  },
});

const { url } = await startLocalPostgres();
const root = mkdtempSync(join(tmpdir(), "tsoracle-revert-"));
process.on("exit", () => rmSync(root, { recursive: true, force: true, maxRetries: 5 }));
const node = await startNode({
  directory: join(root, "data"),
  archive: { directory: join(root, "archive") },
  machines: { ledger },
  init: true,
  deadlineMs: 60_000,
});
const { sell, cleanUp } = node.machines.ledger;
const db = new pg.Pool({ connectionString: url });

/** The numbers are unique, so their count and range show that there is no gap. */
async function expectCopy(min: number, max: number): Promise<void> {
  const { cursor } = await node.scan("ledger");
  const hasArrived = async () => {
    const { rows } = await db.query("SELECT to_regclass('invoices_cursor') AS name");
    if (rows[0].name === null) return false;
    return (await db.query("SELECT cursor FROM invoices_cursor")).rows[0].cursor === cursor;
  };
  for (const endsAt = Date.now() + COPY_MS; !(await hasArrived()); await setTimeout(100)) {
    assert(Date.now() < endsAt, "the copy follows");
  }
  const { rows } = await db.query(`
    SELECT count(*)::int, min(number)::int, max(number)::int FROM invoices
    WHERE cents = number AND "order" = 'o' || number`);
  assert.deepEqual(rows, [{ count: max - min + 1, min, max }]);
}

for (let sold = 0; sold < ROWS; sold += 1_000) await sell(1_000);
void copyToPostgres(node as never, url, new AbortController().signal);
await expectCopy(1, ROWS);
await cleanUp();
const { cursor = "" } = await node.scan("ledger");
for (let sale = 0; sale < 10; sale++) await sell(1);
await expectCopy(ROWS + 1, ROWS + 10);

const began = performance.now();
let revertMs: number | undefined;
const reverted = node.revert("ledger", cursor).finally(() => {
  revertMs = performance.now() - began;
});
let slowestMs = 0;
while (revertMs === undefined) {
  const calledAt = performance.now();
  await sell(0);
  slowestMs = Math.max(slowestMs, performance.now() - calledAt);
}
assert.equal((await reverted).restored, ROWS);
await sell(1);
assert.equal(await node.read(({ ledger }) => ledger.invoices.size), ROWS + 11);
await expectCopy(1, ROWS + 11);
process.stdout.write(
  `reverted in ${Math.round(revertMs)} ms; slowest call ${Math.round(slowestMs)} ms\n`,
);
process.exit(0);
